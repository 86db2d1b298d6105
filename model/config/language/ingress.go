package language

import "slices"

// ingressAndPathAttributes lists the attributes that are allowed both in an ingress block and in its path blocks.
var ingressAndPathAttributes = []Attribute{
	{"service", "the service that gets the requests", `"api"`, ""},
	{"port", "the name of the service's port that gets the requests", `"admin"`, "the service's only port, or `\"http\"`"},
	{"weights", "instead of `service`: several services that share the requests, each in proportion to its weight", `{ api = 90, next = 10 }`, ""},
	{"files", "instead of `service`: a package, or a directory or a file in it, to [serve as static files](../reference/REQUESTS.md#static-files)", `"assets/public"`, ""},
	{"fallback", "with `files`: the file that is served when a requested file does not exist", `"index.html"`, "status 404"},
	{"upstream", "instead of `service`: a [server outside the system](../reference/REQUESTS.md#servers-outside-the-system), which the nodes must be configured to allow", `"https://nas.lan:5001"`, ""},
	{"redirect", "instead of `service`: a URL or a path to redirect to. The rest of the request's path and its query are appended", `"https://example.org"`, ""},
	{"redirect_status", "the HTTP status of the redirect: 301, 302, 303, 307 or 308", `302`, "308"},
	{"redirect_rules", "[redirect the URLs that match a regular expression](../internals/INGRESS.md#redirect-rules)", `[{ pattern = "/old/(.*)", to = "/new/$1" }]`, "none"},
	{"only_redirects", "instead of `service`: answer with status 404 if none of the `redirect_rules` applies", `true`, ""},
	{"protocol", "the protocol that the service uses: `\"http\"`, `\"https\"`, or HTTP/2 without TLS: `\"h2c\"` or `\"grpc\"`", `"grpc"`, "`\"http\"`"},
	{"upstream_ca", "for an upstream server with [HTTPS](../reference/REQUESTS.md#servers-with-https): the certificates to trust, in PEM format; usually `file(\"ca.pem\")`", `"-----BEGIN CERTIFICATE-----..."`, "the certificates that the node trusts"},
	{"upstream_name", "the host name that is expected in the upstream server's certificate", `"nas.example.org"`, "the upstream's host, or the service's name"},
	{"upstream_verify", "whether to verify the upstream server's certificate", `false`, "`true`; for a service, `true` only with `upstream_ca`"},
	{"affinity", "how to [send a client's requests to the same instance](../reference/REQUESTS.md#affinity): `\"cookie\"`, `\"address\"` or `\"off\"`", `"cookie"`, "`\"off\"`"},
	{"allow", "the IP addresses and networks from which clients may connect", `["10.0.0.0/8"]`, "`[\"all\"]`"},
	{"basic_auth", "the user names and passwords for HTTP basic authentication. The passwords must be secrets", `{ staff = secret.staff }`, "`{}`: no password"},
	{"forward_auth", "the server that [authorises each request](../reference/REQUESTS.md#forward-authentication): `SERVICE/PATH`, `SERVICE:PORT/PATH`, the URL of an upstream, or `\"off\"`", `"api/verify"`, "`\"off\"`"},
	{"forward_auth_headers", "the headers of the `forward_auth` server's response that are passed on to the service", `["Remote-User"]`, "none"},
	{"headers", "headers to set in responses; `\"\"` removes a header. Values may contain secrets", `{ X-Frame-Options = "DENY" }`, ""},
	{"request_headers", "headers to set in requests, including `Host`; `\"\"` removes a header. Other values than `Host` may contain secrets", `{ X-Tenant = "shop" }`, ""},
	{"compress", "[compress](../reference/REQUESTS.md#compression) text responses with gzip or zstd", `true`, "`false`"},
	{"buffer_requests", "[buffer chunked request bodies](../reference/REQUESTS.md#chunked-requests) up to this size, and send them to the service with a `Content-Length`", `"10MiB"`, "`\"off\"`"},
	{"buffer_uploads", "pass a request to the service only [once its whole body has arrived](../reference/REQUESTS.md#slow-clients)", `true`, "`false`"},
	{"max_requests", "the maximum number of [requests in progress at one instance](../reference/REQUESTS.md#spikes); further requests wait in the ingress", `8`, "`0`: no limit"},
	{"max_body", "the maximum size of a request body", `"10MiB"`, "`\"unlimited\"`"},
	{"idle_timeout", "the longest time for which a request or its response may transfer no data", `"1h"`, "1 minute for a client; 5 minutes until a response begins; no limit after that"},
}

var ingressBlock = Block{Name: "ingress", Label: "HOST", Blocks: []string{"path", "dns"}, Attributes: slices.Concat(ingressAndPathAttributes, []Attribute{
	{"hosts", "more host names of this ingress. If the block's label has no dot, the label is only a name, and this list gives all hosts", `["www.example.org"]`, ""},
	{"approve_hosts", "a path at which the service [approves further hosts](../guides/INGRESS.md#your-customers-domains), which get a certificate at their first visit", `"/domains/check"`, "`\"\"`: no further hosts"},
	{"nodes", "the nodes that serve this ingress", `["n1", "n2"]`, "all managers, and the workers on which its services may run"},
	{"belongs_to", "further services that count as the ingress's own for the default of `nodes`", `["api"]`, "none"},
	{"floating_addresses", "[IP addresses that move](../guides/INGRESS.md#a-floating-address) to a node which can serve this ingress", `["192.168.1.50"]`, "none"},
	{"hairpin", "whether the system's services [reach the ingress's hosts directly at a node](../guides/NETWORK.md#published-hosts), regardless of DNS records", `true`, "`true` behind NAT"},
	{"tls", "where certificates come from: `\"auto\"` (ACME), `\"local\"` (the local CA) or `\"own\"`. `\"off\"`: plain HTTP", `"local"`, "`\"auto\"`; `\"own\"` with `certificate`"},
	{"certificate", "with `tls = \"own\"`: the secret that contains the certificate chain, in PEM format", `secret.shop-chain`, ""},
	{"key", "with `tls = \"own\"`: the secret that contains the certificate's private key, in PEM format", `secret.shop-key`, ""},
	{"dns_hook", "with `tls = \"auto\"`: the name of the hook that answers DNS-01 challenges, which wildcard certificates need", `"cloudflare"`, "HTTP-01"},
	{"dns_env", "environment variables for the `dns_hook` program", `{ CF_TOKEN = secret.cloudflare }`, ""},
	{"trusted_proxies", "the addresses and networks of load balancers whose `X-Forwarded-For` header is trusted", `["10.0.0.0/24"]`, "none"},
	{"proxy_protocol", "whether the load balancers in `trusted_proxies` send the client's address with the PROXY protocol", `true`, "`false`"},
	{"maintenance", "whether to answer requests with the maintenance page and status 503", `true`, "`false`"},
	{"maintenance_page", "the HTML of the maintenance page; usually `file(\"maintenance.html\")`", `"<h1>Back soon</h1>"`, "a plain page"},
	{"maintenance_allow", "the addresses of clients that can still reach the services during maintenance", `["192.0.2.7"]`, "none"},
})}

var ingressPathBlock = Block{Name: "path", Label: "/PREFIX", Attributes: slices.Concat(ingressAndPathAttributes, []Attribute{
	{"exact", "whether the block matches only this exact path, and no paths below it", `true`, "`false`"},
	{"text_prefix", "whether the prefix is compared as text, so that `/admin` also matches `/admin.php`, and `/admin/` does not match `/admin`", `true`, "`false`"},
	{"strip_prefix", "whether to remove the block's path prefix from a request before the service gets it", `true`, "`false`"},
})}

var ingressDNSBlock = Block{Name: "dns", Attributes: []Attribute{
	{"provider", "how Isonomia updates the DNS zone: `\"cloudflare\"`, `\"rfc2136\"` or `\"hook\"`", `"cloudflare"`, "must be given"},
	{"records", "whether to keep the hosts' A and AAAA records pointing at the nodes that can serve those hosts", `false`, "`true`"},
	{"ttl", "the TTL of the A and AAAA records, at most one hour", `"2m"`, "`\"1m\"`"},
	{"challenge", "whether to prove control of the hosts to the certificate authority with TXT records (DNS-01), instead of on port 80", `false`, "`true`"},
	{"token", "for `\"cloudflare\"`: the secret with an API token that may read the zone and edit its DNS", `secret.cloudflare`, ""},
	{"server", "for `\"rfc2136\"`: the zone's primary name server, with or without a port", `"ns1.example.org"`, ""},
	{"key_name", "for `\"rfc2136\"`: the name of the TSIG key", `"isonomia"`, ""},
	{"key", "for `\"rfc2136\"`: the secret that contains the TSIG key, in base64", `secret.tsig`, ""},
	{"algorithm", "for `\"rfc2136\"`: the algorithm of the TSIG key", `"hmac-sha512"`, "`\"hmac-sha256\"`"},
	{"hook", "for `\"hook\"`: the name of the hook", `"zone"`, ""},
	{"env", "for `\"hook\"`: the hook's environment variables", `{ API_TOKEN = secret.dns }`, ""},
}}
