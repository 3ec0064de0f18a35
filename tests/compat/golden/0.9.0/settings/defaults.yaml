runtime:
  data: /var/lib/beehive
  logFormat: text
  logLevel: info
  blockedAfter: 2s
  admin:
    enable: true
    address: 127.0.0.1
    port: 10350
informer:
  server: ''
  tokenFile: ''
  caFile: ''
  kubeconfig: ''
  context: ''
  namespace: kubeedge
  requestTimeout: 8s
  listTimeout: 1m
  watchTimeout: 30s
  pod: ''
  leaderElection: true
  nodesOnly: false
  pullSecretNamespaces: []
  waitForResources: []
  lease:
    name: beehive
    identity: ''
    duration: 15s
    renewDeadline: 10s
    retryPeriod: 2s
  maxConcurrentWrites: 32
etcdmanager:
  distribution: ''
  nodeSelector: {}
  endpoints: []
  localEndpoint: ''
  caFile: ''
  certFile: ''
  keyFile: ''
  peerCaFile: ''
  peerCertFile: ''
  peerKeyFile: ''
  metricsUrl: ''
  httpUrl: ''
  annotations: etcd.k3s.cattle.io
  nameAnnotation: ''
  progressKey: k3s/etcd/learnerProgress
  observeOnly: false
  takeOver: false
  promoteLearners: null
  report: kubeedge/beehive-etcd
  period: 15s
  probeTimeout: 2s
  heartbeat: 5m
  learnerStallTimeout: 5m
  promotionLag: 1000
admission:
  address: 0.0.0.0
  port: 9443
  names:
  - 127.0.0.1
  - localhost
  secret: beehive-admission
  files:
    certificate: ''
    key: ''
    ca: ''
  lifetime: 365d
  resyncInterval: 1m
  initialBackoff: 1s
  maxBackoff: 30s
  register:
    name: beehive
    service: ''
    namespace: kubeedge
    servicePort: 443
    url: ''
digests:
  hosts: []
  caFile: ''
  authFile: ''
  layout: ''
  timeout: 20s
upgrader:
  root: /
  state: /var/lib/beehive/upgrader
  logs: /var/log/kubeedge
  target:
    name: ''
    preset: ''
    executable: ''
    runsFrom: []
    companions: []
    versionArgs: null
    install: file
    packages: []
    requireRollbackPackages: true
    link: ''
    directory: ''
    exclude: []
    toolLink: ''
    imagePath: /usr/local/bin/edgecore
    config: /etc/kubeedge/config/edgecore.yaml
    configFields: null
    database: /var/lib/kubeedge/edgecore.db
    files: []
    configFiles: []
    dataDir: ''
    serverUrl: ''
    images: []
    imagesDir: ''
    snapshot: []
    patches: null
    ignorePreflightErrors: []
    service: edgecore
    alsoRestart: []
    start:
    - '{executable}'
    - --config
    - '{config}'
    control: ''
    format: elf
    probes: null
    podProbe: true
    hooks:
      beforeStop: []
      afterInstall: []
      afterStart: []
      afterRollback: []
    reboot: Never
  targets: {}
  targetsFile: /etc/beehive/targets.yaml
  defaultTarget: ''
  providers: {}
  serviceManager: systemd
  tool: []
  images:
    layout: ''
    archive: ''
    mirrors: []
    hub: true
    registry: true
    containerd: true
    insecureHosts: []
    caFile: ''
    authFile: ''
    allow:
    - docker.io/kubeedge/installation-package
    requireDigest: false
    signatures: {}
    deltas: true
    deltaMemoryBytes: 1073741824
    maxBytesPerSecond: 0
    attempts: 5
    connectTimeout: 10s
    readTimeout: 30s
  proxy: ''
  cloud:
    identity: /etc/beehive/pki
    url: ''
    caFile: ''
    timeout: 1m
  limits:
    cpuPercent: 80
    memPercent: 80
    diskPercent: 80
    diskPaths:
    - /
    reserveBytes: 67108864
  probing:
    timeout: 90s
    period: 2s
    failureThreshold: 3
  soak: 30s
  startTimeout: 30s
  stopTimeout: 90s
  versionTimeout: 10s
  allowReboot: false
  rebootTimeout: 15m
taskmanager:
  cloud:
    offlineAfter: 90s
    flush: 1s
    burst: 3
    initialBackoff: 1s
    maxBackoff: 10s
    requestTimeout: 30s
    maxConcurrentCordons: 32
    initPhase: auto
  edge:
    confirmationLimit: 1h
    leaseRetryInterval: 30s
    stopRetryInterval: 10s
    inspectTimeout: 1m
    saveRetryInterval: 5s
inventory:
  offlineAfter: 90s
  maxConcurrentWrites: 2
  minInterval: 1s
bridge:
  servers: []
  caFile: ''
  certFile: ''
  keyFile: ''
cloudhub:
  websocket:
    address: 0.0.0.0
    port: 10000
  https:
    address: 0.0.0.0
    port: 10002
  secrets:
    ca: beehive-ca
    server: beehive-hub
    tokens: beehive-tokens
    revoked: beehive-revoked
  mirror:
    enabled: false
    allow:
    - docker.io/kubeedge/installation-package
    images:
    - docker.io/rancher/rke2-runtime:{tag}
    - '{registry}/rancher/rke2-runtime:{tag}'
    layout: ''
    authFile: ''
    sharedWithPulls: []
    caFile: ''
    insecureHosts: []
    cache: ''
    cacheBytes: 2147483648
    maxBytesPerSecond: 0
    maxConnections: 1000
  advertise:
  - 127.0.0.1
  - localhost
  agentAccount: ''
  keepalive: 30s
  certificateLifetime: 1825d
  writeTimeout: 30s
  maxNodes: 0
  maxHandshakes: 256
  maxHandshakesPerAddress: 64
  anonymousPerSecond: 50.0
  anonymousBurst: 1000
  messagesPerSecond: 100.0
  messageBurst: 500
  handshakeTimeout: 15s
rollout:
  prometheus:
    url: ''
    caFile: ''
    tokenFile: ''
    usernameFile: ''
    passwordFile: ''
    certFile: ''
    keyFile: ''
    headersFile: ''
    interval: 30s
    timeout: 10s
  channels: {}
  channelsCaFile: ''
  followInterval: 15m
rebootpolicy: {}
notifier:
  urlsFile: ''
  clusterName: ''
edgehub:
  servers:
  - 127.0.0.1:10000
  identity: /etc/beehive/pki
  cloud: ''
  tokenFile: ''
  caFile: ''
  proxy: ''
  project: e632aba927ea4ac2b575ec1603d56f10
  heartbeat: 15s
  deadAfter: 40s
  connectTimeout: 15s
  initialBackoff: 0.5s
  maxBackoff: 30s
  backoffResetAfter: 1m
  resendInterval: 20s
control:
  socket: ''
  group: ''
  http: ''
  timeout: 5s
