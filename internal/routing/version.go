package routing

// ProxyVersion is the first version of State at which every node has a proxy.
const ProxyVersion = proxyVersion
