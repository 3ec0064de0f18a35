"""The fields of EdgeCore's configuration file, their types and their defaults, as of KubeEdge v1.23.

Each section lists `name:type`, where the type is `string` unless given. `[T]` is a list, `{T}` a map, and a capitalised
type is another section. The tests in `tests/e2e/kubeedge` check both tables against a real EdgeCore.
"""

VERSION = (1, 23)
KUBELET_MINOR = 32
"""The minor version of the kubelet that this EdgeCore contains."""
UNRELEASED = (("modules", "serviceBus", "tlsCertFile"), ("modules", "serviceBus", "tlsPrivateKeyFile"))
"""The fields that KubeEdge's main branch has gained since that version."""
GO_NAMES = {"ResolverConfig": "resolvConf", "TLS": "eventBusTLS", "TunnelServer": "server"}
"""The Go field names that differ from their keys by more than case."""
EMBEDDED = ("typemeta", "tailoredkubeletflag", "containerruntimeoptions", "outputroutingoptions")
"""The embedded Go types, in lower case. keadm accepts them in a path, but they have no key in the file."""
SECTIONS = {
    "EdgeCore": "kind apiVersion database:Database modules:Modules featureGates:{bool} edgecoreVersion",
    "Modules": """
        edged:Edged edgeHub:EdgeHub eventBus:EventBus metaManager:MetaManager serviceBus:ServiceBus
        deviceTwin:DeviceTwin dbTest:DbTest edgeStream:EdgeStream taskManager:TaskManager
    """,
    "TaskManager": "enable:bool",
    "EdgeStream": """
        enable:bool tlsTunnelCAFile tlsTunnelCertFile tlsTunnelPrivateKeyFile handshakeTimeout:int32 readDeadline:int32
        server writeDeadline:int32
    """,
    "DbTest": "enable:bool",
    "DeviceTwin": "enable:bool dmiSockPath",
    "ServiceBus": "enable:bool server port:int64 timeout:int64 tlsCertFile tlsPrivateKeyFile",
    "MetaManager": "enable:bool contextSendGroup contextSendModule remoteQueryTimeout:int32 metaServer:MetaServer",
    "MetaServer": """
        enable:bool server tlsCaFile tlsCertFile tlsPrivateKeyFile serviceAccountIssuers:[string] apiAudiences:[string]
        serviceAccountKeyFiles:[string] dummyServer
    """,
    "EventBus": """
        enable:bool mqttQOS:uint8 mqttRetain:bool mqttSessionQueueSize:int32 mqttServerInternal mqttServerExternal
        mqttSubClientID mqttPubClientID mqttUsername mqttPassword mqttMode:int64 eventBusTLS:EventBusTLS
    """,
    "EventBusTLS": "enable:bool tlsMqttCAFile tlsMqttCertFile tlsMqttPrivateKeyFile",
    "EdgeHub": """
        enable:bool heartbeat:int32 messageQPS:int32 messageBurst:int32 projectID tlsCaFile tlsCertFile
        tlsPrivateKeyFile quic:Quic websocket:Websocket token httpServer rotateCertificates:bool
    """,
    "Websocket": "enable:bool handshakeTimeout:int32 readDeadline:int32 server writeDeadline:int32",
    "Quic": "enable:bool handshakeTimeout:int32 readDeadline:int32 server writeDeadline:int32",
    "Edged": """
        enable:bool reportEvent:bool tailoredKubeletConfig:Kubelet hostnameOverride nodeIP runtimeCgroups
        podSandboxImage rootDirectory windowsService:bool windowsPriorityClass experimentalMounterPath
        experimentalNodeAllocatableIgnoreEvictionThreshold:bool nodeLabels:{string} minimumGCAge:duration
        maxPerPodContainerCount:int32 maxContainerCount:int32 registerSchedulable:bool seccompDefault:bool
        customInterfaceName registerNodeNamespace
    """,
    "Kubelet": """
        staticPodPath podLogsDir syncFrequency:duration fileCheckFrequency:duration address readOnlyPort:int32
        registryPullQPS:int32 registryBurst:int32 eventRecordQPS:int32 eventBurst:int32 enableDebuggingHandlers:bool
        enableContentionProfiling:bool oomScoreAdj:int32 clusterDomain clusterDNS:[string]
        streamingConnectionIdleTimeout:duration nodeStatusUpdateFrequency:duration nodeStatusReportFrequency:duration
        nodeLeaseDurationSeconds:int32 imageMinimumGCAge:duration imageMaximumGCAge:duration
        imageGCHighThresholdPercent:int32 imageGCLowThresholdPercent:int32 volumeStatsAggPeriod:duration kubeletCgroups
        systemCgroups cgroupRoot cgroupsPerQOS:bool cgroupDriver singleProcessOOMKill:bool cpuManagerPolicy
        cpuManagerPolicyOptions:{string} cpuManagerReconcilePeriod:duration memoryManagerPolicy topologyManagerPolicy
        topologyManagerScope topologyManagerPolicyOptions:{string} qosReserved:{string} runtimeRequestTimeout:duration
        hairpinMode maxPods:int32 podCIDR podPidsLimit:int64 resolvConf cpuCFSQuota:bool cpuCFSQuotaPeriod:duration
        nodeStatusMaxImages:int32 maxOpenFiles:int64 contentType serializeImagePulls:bool maxParallelImagePulls:int32
        evictionHard:{string} evictionSoft:{string} evictionSoftGracePeriod:{string}
        evictionPressureTransitionPeriod:duration evictionMaxPodGracePeriod:int32 evictionMinimumReclaim:{string}
        podsPerCore:int32 enableControllerAttachDetach:bool protectKernelDefaults:bool makeIPTablesUtilChains:bool
        iptablesMasqueradeBit:int32 iptablesDropBit:int32 featureGates:{bool} failSwapOn:bool memorySwap:MemorySwap
        containerLogMaxSize containerLogMaxFiles:int32 containerLogMaxWorkers:int32 containerLogMonitorInterval:duration
        configMapAndSecretChangeDetectionStrategy systemReserved:{string} kubeReserved:{string} reservedSystemCPUs
        showHiddenMetricsForVersion systemReservedCgroup kubeReservedCgroup enforceNodeAllocatable:[string]
        allowedUnsafeSysctls:[string] volumePluginDir kernelMemcgNotification:bool logging:Logging
        enableSystemLogHandler:bool enableSystemLogQuery:bool shutdownGracePeriod:duration
        shutdownGracePeriodCriticalPods:duration shutdownGracePeriodByPodPriority:[ShutdownGracePeriodByPodPriority]
        crashLoopBackOff:CrashLoopBackOff reservedMemory:[ReservedMemory] enableProfilingHandler:bool
        enableDebugFlagsHandler:bool seccompDefault:bool memoryThrottlingFactor:float
        registerWithTaints:[RegisterWithTaints] registerNode:bool localStorageCapacityIsolation:bool
        containerRuntimeEndpoint imageServiceEndpoint failCgroupV1:bool
    """,
    "RegisterWithTaints": "key value effect timeAdded",
    "ReservedMemory": "numaNode:int32 limits:{any}",
    "CrashLoopBackOff": "maxContainerRestartPeriod:duration",
    "ShutdownGracePeriodByPodPriority": "priority:int32 shutdownGracePeriodSeconds:int64",
    "Logging": "format flushFrequency:any verbosity:uint32 vmodule:[Vmodule] options:Options",
    "Options": "text:Text json:Json",
    "Json": "splitStream:bool infoBufferSize:any",
    "Text": "splitStream:bool infoBufferSize:any",
    "Vmodule": "filePattern verbosity:uint32",
    "MemorySwap": "swapBehavior",
    "Database": "driverName aliasName dataSource",
}
DEFAULTS = """
apiVersion: edgecore.config.kubeedge.io/v1alpha2
database: {aliasName: default, dataSource: /var/lib/kubeedge/edgecore.db, driverName: sqlite3}
kind: EdgeCore
modules:
  dbTest: {enable: false}
  deviceTwin: {dmiSockPath: /etc/kubeedge/, enable: true}
  edgeHub: {enable: true, heartbeat: 15, messageBurst: 60, messageQPS: 30, projectID: e632aba927ea4ac2b575ec1603d56f10,
    quic: {enable: false, handshakeTimeout: 30, readDeadline: 15, writeDeadline: 15}, rotateCertificates: true,
    tlsCaFile: /etc/kubeedge/ca/rootCA.crt, tlsCertFile: /etc/kubeedge/certs/server.crt,
    tlsPrivateKeyFile: /etc/kubeedge/certs/server.key, websocket: {enable: true, handshakeTimeout: 30, readDeadline: 15,
    writeDeadline: 15}}
  edgeStream: {enable: false, handshakeTimeout: 30, readDeadline: 15, server: '127.0.0.1:10004',
    tlsTunnelCAFile: /etc/kubeedge/ca/rootCA.crt, tlsTunnelCertFile: /etc/kubeedge/certs/server.crt,
    tlsTunnelPrivateKeyFile: /etc/kubeedge/certs/server.key, writeDeadline: 15}
  edged: {enable: true, maxContainerCount: -1, maxPerPodContainerCount: 1, minimumGCAge: 0s,
    podSandboxImage: 'kubeedge/pause:3.6', registerNodeNamespace: default, registerSchedulable: true,
    reportEvent: false, rootDirectory: /var/lib/kubelet, tailoredKubeletConfig: {address: 127.0.0.1,
    cgroupDriver: cgroupfs, cgroupsPerQOS: true, clusterDomain: cluster.local,
    configMapAndSecretChangeDetectionStrategy: Get, containerLogMaxFiles: 5, containerLogMaxSize: 10Mi,
    containerLogMaxWorkers: 1, containerLogMonitorInterval: 10s,
    containerRuntimeEndpoint: 'unix:///run/containerd/containerd.sock', contentType: application/json,
    cpuCFSQuota: true, cpuCFSQuotaPeriod: 100ms, cpuManagerPolicy: none, cpuManagerReconcilePeriod: 10s,
    enableControllerAttachDetach: true, enableDebugFlagsHandler: true, enableDebuggingHandlers: true,
    enableProfilingHandler: true, enableSystemLogHandler: true, enforceNodeAllocatable: [pods], eventBurst: 100,
    eventRecordQPS: 50, evictionHard: {imagefs.available: 15%, imagefs.inodesFree: 5%, memory.available: 100Mi,
    nodefs.available: 10%, nodefs.inodesFree: 5%}, evictionPressureTransitionPeriod: 5m0s, failCgroupV1: false,
    failSwapOn: false, fileCheckFrequency: 20s, hairpinMode: promiscuous-bridge, imageGCHighThresholdPercent: 85,
    imageGCLowThresholdPercent: 80, imageMaximumGCAge: 0s, imageMinimumGCAge: 2m0s,
    imageServiceEndpoint: 'unix:///run/containerd/containerd.sock', iptablesDropBit: 15, iptablesMasqueradeBit: 14,
    localStorageCapacityIsolation: true, logging: {flushFrequency: 5s, format: text,
    options: {json: {infoBufferSize: '0'}, text: {infoBufferSize: '0'}}, verbosity: 0}, makeIPTablesUtilChains: true,
    maxOpenFiles: 1000000, maxPods: 110, memoryManagerPolicy: None, memoryThrottlingFactor: 0.9,
    nodeLeaseDurationSeconds: 40, nodeStatusMaxImages: 0, nodeStatusReportFrequency: 5m0s,
    nodeStatusUpdateFrequency: 10s, oomScoreAdj: -999, podLogsDir: /var/log/pods, podPidsLimit: -1, readOnlyPort: 10350,
    registerNode: true, registryBurst: 10, registryPullQPS: 5, resolvConf: /etc/resolv.conf,
    runtimeRequestTimeout: 2m0s, seccompDefault: false, serializeImagePulls: true, shutdownGracePeriod: 0s,
    shutdownGracePeriodCriticalPods: 0s, staticPodPath: /etc/kubeedge/manifests, streamingConnectionIdleTimeout: 4h0m0s,
    syncFrequency: 1m0s, topologyManagerPolicy: none, topologyManagerScope: container,
    volumePluginDir: /usr/libexec/kubernetes/kubelet-plugins/volume/exec/, volumeStatsAggPeriod: 1m0s}}
  eventBus: {enable: true, eventBusTLS: {enable: false, tlsMqttCAFile: /etc/kubeedge/ca/rootCA.crt,
    tlsMqttCertFile: /etc/kubeedge/certs/server.crt, tlsMqttPrivateKeyFile: /etc/kubeedge/certs/server.key},
    mqttMode: 2, mqttQOS: 0, mqttRetain: false, mqttServerExternal: 'tcp://127.0.0.1:1883',
    mqttServerInternal: 'tcp://127.0.0.1:1884', mqttSessionQueueSize: 100}
  metaManager: {contextSendGroup: hub, contextSendModule: websocket, enable: true,
    metaServer: {dummyServer: '169.254.30.10:10550', enable: false, server: '127.0.0.1:10550',
    serviceAccountIssuers: ['https://kubernetes.default.svc.cluster.local'], tlsCaFile: /etc/kubeedge/ca/rootCA.crt,
    tlsCertFile: /etc/kubeedge/certs/server.crt, tlsPrivateKeyFile: /etc/kubeedge/certs/server.key},
    remoteQueryTimeout: 60}
  serviceBus: {enable: false, port: 9060, server: 127.0.0.1, timeout: 60}
  taskManager: {enable: false}
"""
"""The values of `edgecore --defaultconfig`, without the empty ones and those that depend on the host."""
