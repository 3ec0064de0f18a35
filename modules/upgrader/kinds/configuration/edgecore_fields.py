"""The fields of EdgeCore's configuration file and their types, as of KubeEdge v1.23.

Each section lists `name:type`, where the type is `string` unless given. `[T]` is a list, `{T}` a map, and a capitalised
type is another section. `tests/e2e/kubeedge/test_config_updates.py` checks the table against a real EdgeCore.
"""

VERSION = (1, 23)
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
    "ServiceBus": "enable:bool server port:int64 timeout:int64",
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
