"""Which directives each module has, and which modules the image has.

A directive of a module that no LoadModule names is an error, as in the real server.
"""

from __future__ import annotations

from typing import Final

_BY_MODULE: Final = {
    "core": "AcceptFilter AcceptPathInfo AccessFileName AddDefaultCharset AllowEncodedSlashes "
    "AllowOverride AllowOverrideList ContentDigest CoreDumpDirectory DefaultRuntimeDir DefaultType "
    "Define Directory DirectoryMatch DocumentRoot EnableMMAP EnableSendfile ErrorDocument "
    "ErrorLog ErrorLogFormat ExtendedStatus FileETag Files FilesMatch ForceType HostnameLookups "
    "HttpProtocolOptions IfDefine IfModule Include IncludeOptional KeepAlive KeepAliveTimeout "
    "Limit LimitExcept LimitRequestBody LimitRequestFields LimitRequestFieldSize LimitRequestLine "
    "LoadFile LoadModule Location LocationMatch LogLevel MaxConnectionsPerChild "
    "MaxKeepAliveRequests MaxMemFree MaxRanges MaxRequestsPerChild MergeSlashes Mutex "
    "NameVirtualHost Options PidFile Protocols ProtocolsHonorOrder RLimitCPU RLimitMEM RLimitNPROC "
    "ScoreBoardFile SeeRequestTail ServerAdmin ServerAlias ServerName ServerRoot ServerSignature "
    "ServerTokens SetHandler SetInputFilter SetOutputFilter ThreadStackSize Timeout TraceEnable "
    "UnDefine UseCanonicalName UseCanonicalPhysicalPort VirtualHost",
    "mpm": "AsyncRequestWorkerFactor GracefulShutdownTimeout Listen ListenBacklog "
    "ListenCoresBucketsRatio MaxClients MaxRequestWorkers MaxSpareServers MaxSpareThreads "
    "MinSpareServers MinSpareThreads ReceiveBufferSize SendBufferSize ServerLimit StartServers "
    "ThreadLimit ThreadsPerChild",
    "alias": "Alias AliasMatch Redirect RedirectMatch RedirectPermanent RedirectTemp ScriptAlias "
    "ScriptAliasMatch",
    "authn_core": "AuthName AuthType",
    "authz_core": "AuthMerging Require RequireAll RequireAny RequireNone",
    "auth_basic": "AuthBasicAuthoritative AuthBasicProvider",
    "authn_file": "AuthUserFile",
    "authz_groupfile": "AuthGroupFile",
    "access_compat": "Allow Deny Order Satisfy",
    "autoindex": "AddAlt AddAltByEncoding AddAltByType AddDescription AddIcon AddIconByEncoding "
    "AddIconByType DefaultIcon HeaderName IndexHeadInsert IndexIgnore IndexIgnoreReset "
    "IndexOptions IndexOrderDefault IndexStyleSheet ReadmeName",
    "deflate": "DeflateBufferSize DeflateCompressionLevel DeflateFilterNote DeflateMemLevel "
    "DeflateWindowSize",
    "dir": "DirectoryCheckHandler DirectoryIndex DirectoryIndexRedirect DirectorySlash "
    "FallbackResource",
    "env": "PassEnv SetEnv UnsetEnv",
    "expires": "ExpiresActive ExpiresByType ExpiresDefault",
    "filter": "AddOutputFilterByType FilterChain FilterDeclare FilterProtocol FilterProvider "
    "FilterTrace",
    "headers": "Header RequestHeader",
    "log_config": "BufferedLogs CustomLog GlobalLog LogFormat TransferLog",
    "mime": "AddCharset AddEncoding AddHandler AddLanguage AddType DefaultLanguage RemoveType "
    "TypesConfig",
    "negotiation": "ForceLanguagePriority LanguagePriority",
    "proxy": "NoProxy Proxy ProxyAddHeaders ProxyErrorOverride ProxyPass ProxyPassReverse "
    "ProxyPreserveHost ProxyRequests ProxySet ProxyTimeout ProxyVia",
    "remoteip": "RemoteIPHeader RemoteIPInternalProxy RemoteIPTrustedProxy",
    "reqtimeout": "RequestReadTimeout",
    "rewrite": "RewriteBase RewriteCond RewriteEngine RewriteMap RewriteOptions RewriteRule",
    "setenvif": "BrowserMatch BrowserMatchNoCase SetEnvIf SetEnvIfNoCase",
    "ssl": "SSLCertificateChainFile SSLCertificateFile SSLCertificateKeyFile SSLCipherSuite "
    "SSLEngine SSLHonorCipherOrder SSLPassPhraseDialog SSLProtocol SSLProxyCipherSuite "
    "SSLProxyProtocol SSLRandomSeed SSLSessionCache SSLSessionCacheTimeout",
    "unixd": "ChrootDir Group Suexec User",
    "version": "IfVersion",
}
# By its name in lower case: the directive as it is written, and its module.
DIRECTIVES: Final = {
    name.lower(): (name, module) for module, names in _BY_MODULE.items() for name in names.split()
}
# Modules without directives of interest here; the image has their files, too.
_OTHER_MODULES: Final = (
    "mpm_event mpm_worker mpm_prefork actions allowmethods asis auth_digest auth_form "
    "authn_anon authn_dbd authn_dbm authn_socache authnz_fcgi authnz_ldap authz_dbd authz_dbm "
    "authz_host authz_owner authz_user brotli buffer cache cache_disk cache_socache cgi cgid "
    "charset_lite data dav dav_fs dav_lock dbd echo ext_filter file_cache http2 include info "
    "lbmethod_bybusyness lbmethod_byrequests lbmethod_bytraffic lbmethod_heartbeat ldap "
    "log_debug log_forensic logio lua macro md mime_magic proxy_ajp proxy_balancer "
    "proxy_connect proxy_express proxy_fcgi proxy_ftp proxy_hcheck proxy_html proxy_http "
    "proxy_http2 proxy_scgi proxy_uwsgi proxy_wstunnel ratelimit request sed session "
    "session_cookie session_crypto session_dbd slotmem_plain slotmem_shm socache_dbm "
    "socache_memcache socache_redis socache_shmcb speling status substitute unique_id userdir "
    "usertrack vhost_alias watchdog xml2enc"
)
MODULES: Final = frozenset((*_BY_MODULE, *_OTHER_MODULES.split()))
# What would change answers, and is not built: these end the container instead of being ignored.
MISSING: Final = frozenset(
    ("authtype", "rewritecond", "rewriteengine", "rewriterule", "scriptaliasmatch", "sslengine")
)
