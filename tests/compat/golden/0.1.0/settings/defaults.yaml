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
  pod: ''
  leaderElection: true
  lease:
    name: beehive
    identity: ''
    duration: 15s
    renewDeadline: 10s
    retryPeriod: 2s
  requestTimeout: 8s
  listTimeout: 1m
  watchTimeout: 30s
  writes: 32
etcdmanager:
  endpoints: []
  localEndpoint: ''
  caFile: ''
  certFile: ''
  keyFile: ''
  httpUrl: ''
  annotations: etcd.k3s.cattle.io
  nameAnnotation: ''
  progressKey: k3s/etcd/learnerProgress
  observeOnly: false
  report: kubeedge/beehive-etcd
  period: 15s
  probeTimeout: 2s
  heartbeat: 5m
  stall: 5m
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
  look: 1m
  retryFirst: 1s
  retryCap: 30s
  register:
    name: beehive
    service: ''
    namespace: kubeedge
    servicePort: 443
    url: ''
digests:
  hosts: []
  caFile: ''
  timeout: 20s
upgrader:
  root: /
  state: /var/lib/beehive/upgrader
  logs: /var/log/kubeedge
  target:
    executable: ''
    runsFrom: []
    link: ''
    toolLink: ''
    imagePath: /usr/local/bin/edgecore
    config: /etc/kubeedge/config/edgecore.yaml
    database: /var/lib/kubeedge/edgecore.db
    service: edgecore
    start:
    - '{executable}'
    - --config
    - '{config}'
    control: ''
    format: elf
  providers: {}
  serviceManager: systemd
  tool: []
  images:
    layout: ''
    archive: ''
    mirrors: []
    registry: true
    insecureHosts: []
    caFile: ''
    authFile: ''
    allow:
    - docker.io/kubeedge/installation-package
    requireDigest: false
    attempts: 5
    connectTimeout: 10s
    readTimeout: 30s
  cloud:
    identity: /etc/beehive/pki
    url: ''
    caFile: ''
    patience: 1m
  limits:
    cpuPercent: 80
    memPercent: 80
    diskPercent: 80
    diskPaths:
    - /
    reserveBytes: 67108864
  soak: 30s
  startTimeout: 30s
  stopTimeout: 90s
  versionTimeout: 10s
taskmanager:
  cloud:
    offlineAfter: 90s
    flush: 1s
    burst: 3
    retryFirst: 1s
    retryCap: 10s
    askTimeout: 30s
    cordonsAtOnce: 32
  edge:
    confirmationLimit: 1h
    askAgain: 30s
    stopAgain: 10s
    inspectTimeout: 1m
    saveAgain: 5s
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
  advertise:
  - 127.0.0.1
  - localhost
  keepalive: 30s
  certificateLifetime: 365d
  unread: 30s
  handshakes: 256
  handshakesPerAddress: 64
  anonymousPerSecond: 50.0
  anonymousBurst: 1000
  messagesPerSecond: 100.0
  messageBurst: 500
  handshakeTimeout: 15s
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
  firstDelay: 0.5s
  longestDelay: 30s
  quietAfter: 1m
  repeat: 20s
control:
  socket: ''
  group: ''
  http: ''
  patience: 5s
