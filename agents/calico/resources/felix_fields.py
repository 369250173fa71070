"""The names of a FelixConfiguration's fields, by type (Calico 3.30)."""

from __future__ import annotations

from typing import Final

BOOLEANS: Final = """
    allowIPIPPacketsFromWorkloads allowVXLANPacketsFromWorkloads bpfConnectTimeLoadBalancingEnabled
    bpfDisableUnprivileged bpfEnabled bpfHostConntrackBypass bpfKubeProxyEndpointSlicesEnabled
    bpfKubeProxyIptablesCleanupEnabled bpfPolicyDebugEnabled debugDisableLogDropping
    disableConntrackInvalidCheck endpointReportingEnabled flowLogsCollectorDebugTrace
    genericXDPEnabled healthEnabled ipipEnabled ipv6Support natOutgoingRandomFully
    prometheusGoMetricsEnabled prometheusMetricsEnabled prometheusProcessMetricsEnabled
    prometheusWireGuardMetricsEnabled removeExternalRoutes requireMTUFile routeSyncDisabled
    sidecarAccelerationEnabled usageReportingEnabled useInternalDataplaneDriver vxlanEnabled
    wireguardEnabled wireguardEnabledV6 wireguardHostEncryptionEnabled wireguardThreadingEnabled
    xdpEnabled
"""
INTEGERS: Final = """
    bpfExportBufferSizeMB bpfExtToServiceConnmark bpfMapSizeConntrack
    bpfMapSizeConntrackCleanupQueue bpfMapSizeIPSets bpfMapSizeIfState bpfMapSizeNATAffinity
    bpfMapSizeNATBackend bpfMapSizeNATFrontend bpfMapSizePerCpuConntrack bpfMapSizeRoute debugPort
    deviceRouteProtocol goGCThreshold goMaxProcs goMemoryLimitMB healthPort ipipMTU iptablesMarkMask
    maxIpsetSize metadataPort nftablesMarkMask prometheusMetricsPort vxlanMTU vxlanMTUV6 vxlanPort
    vxlanVNI wireguardListeningPort wireguardListeningPortV6 wireguardMTU wireguardMTUV6
    wireguardRoutingRulePriority
"""
OTHERS: Final = """
    awsSrcDstCheck bpfAttachType bpfCTLBLogFilter bpfConnectTimeLoadBalancing bpfConntrackLogLevel
    bpfConntrackMode bpfConntrackTimeouts bpfDSROptoutCIDRs bpfDataIfacePattern
    bpfDisableGROForIfaces bpfEnforceRPF bpfExcludeCIDRsFromNAT bpfExternalServiceMode
    bpfForceTrackPacketsFromIfaces bpfHostNetworkedNATWithoutCTLB bpfKubeProxyMinSyncPeriod
    bpfL3IfacePattern bpfLogFilters bpfLogLevel bpfMapSizeConntrackScaling bpfPSNATPorts
    bpfProfiling bpfRedirectToPeer cgroupV2Path chainInsertMode dataplaneDriver
    dataplaneWatchdogTimeout debugHost debugMemoryProfilePath debugSimulateCalcGraphHangAfter
    debugSimulateDataplaneApplyDelay debugSimulateDataplaneHangAfter defaultEndpointToHostAction
    deviceRouteSourceAddress deviceRouteSourceAddressIPv6 endpointReportingDelay
    endpointStatusPathPrefix externalNodesList failsafeInboundHostPorts failsafeOutboundHostPorts
    featureDetectOverride featureGates floatingIPs flowLogsFlushInterval flowLogsGoldmaneServer
    flowLogsLocalReporter flowLogsPolicyEvaluationMode healthHost healthTimeoutOverrides
    interfaceExclude interfacePrefix interfaceRefreshInterval ipForwarding ipsetsRefreshInterval
    iptablesBackend iptablesFilterAllowAction iptablesFilterDenyAction iptablesLockFilePath
    iptablesLockProbeInterval iptablesLockTimeout iptablesMangleAllowAction
    iptablesNATOutgoingInterfaceFilter iptablesPostWriteCheckInterval iptablesRefreshInterval
    kubeNodePortRanges logDebugFilenameRegex logFilePath logPrefix logSeverityFile logSeverityScreen
    logSeveritySys metadataAddr mtuIfacePattern natOutgoingAddress natOutgoingExclusions
    natPortRange netlinkTimeout nftablesFilterAllowAction nftablesFilterDenyAction
    nftablesMangleAllowAction nftablesMode nftablesRefreshInterval openstackRegion
    policySyncPathPrefix programClusterRoutes prometheusMetricsHost reportingInterval reportingTTL
    routeRefreshInterval routeSource routeTableRange routeTableRanges serviceLoopPrevention
    usageReportingInitialDelay usageReportingInterval windowsManageFirewallRules
    wireguardInterfaceName wireguardInterfaceNameV6 wireguardKeepAlive workloadSourceSpoofing
    xdpRefreshInterval
"""
