package language

import "slices"

// requestAttributes may stand in an ingress and in its paths.
var requestAttributes = []Attribute{
	{"service", "the service that gets the requests", `"api"`, ""},
	{"port", "the name of its port", `"admin"`, "the only one, or `\"http\"`"},
	{"weights", "instead of `service`: several services, each with its share of the requests", `{ api = 90, next = 10 }`, ""},
	{"files", "instead of `service`: a package, or a directory or a file in it, to [serve as it is](../reference/REQUESTS.md#static-files)", `"assets/public"`, ""},
	{"fallback", "beside `files`: the file that is served in place of missing ones", `"index.html"`, "status 404"},
	{"upstream", "instead of `service`: a [server outside the system](../reference/REQUESTS.md#servers-outside-the-system), which the nodes must allow", `"https://nas.lan:5001"`, ""},
	{"redirect", "instead of `service`: a URL or a path. The rest of the request's path, and its query, are appended", `"https://example.org"`, ""},
	{"redirect_status", "301, 302, 303, 307 or 308", `302`, "308"},
	{"protocol", "what the service speaks: `\"http\"`, `\"https\"`, or HTTP/2 without TLS: `\"h2c\"` or `\"grpc\"`", `"grpc"`, "`\"http\"`"},
	{"upstream_ca", "for a server with [HTTPS](../reference/REQUESTS.md#servers-with-https): the certificates to trust, as PEM; usually `file(\"ca.pem\")`", `"-----BEGIN CERTIFICATE-----..."`, "those of the node"},
	{"upstream_name", "the name in that server's certificate", `"nas.example.org"`, "its host, or the service's name"},
	{"upstream_verify", "check that server's certificate", `false`, "`true`; for a service only with `upstream_ca`"},
	{"affinity", "what [keeps a visitor with one instance](../reference/REQUESTS.md#affinity): `\"cookie\"`, `\"address\"` or `\"off\"`", `"cookie"`, "`\"off\"`"},
	{"allow", "the addresses and networks of the clients that are let in", `["10.0.0.0/8"]`, "`[\"all\"]`"},
	{"basic_auth", "users and their passwords, which must be secrets", `{ staff = secret.staff }`, "`{}`: no password"},
	{"forward_auth", "who [admits each request](../reference/REQUESTS.md#forward-authentication): `SERVICE/PATH`, `SERVICE:PORT/PATH`, the URL of an upstream, or `\"off\"`", `"api/verify"`, "`\"off\"`"},
	{"forward_auth_headers", "the headers of its answer that the service gets", `["Remote-User"]`, "none"},
	{"headers", "headers to set in responses; `\"\"` removes one", `{ X-Frame-Options = "DENY" }`, ""},
	{"request_headers", "headers to set in requests, also `Host`; `\"\"` removes one", `{ X-Tenant = "shop" }`, ""},
	{"compress", "[compress](../reference/REQUESTS.md#compression) text with gzip or zstd", `true`, "`false`"},
	{"buffer_requests", "[collect chunked bodies](../reference/REQUESTS.md#chunked-requests) up to this size, and tell the service their length", `"10MiB"`, "`\"off\"`"},
	{"buffer_uploads", "the service gets a request only [once its body has arrived](../reference/REQUESTS.md#slow-clients)", `true`, "`false`"},
	{"max_requests", "the most [requests in progress at one instance](../reference/REQUESTS.md#spikes); others wait in the ingress", `8`, "`0`: no limit"},
	{"max_body", "the largest body of a request", `"10MiB"`, "`\"unlimited\"`"},
	{"idle_timeout", "the longest silence within a request or its response", `"1h"`, "1 minute for a client, 5 until a response begins, then none"},
}

var ingress = Block{Name: "ingress", Label: "HOST", Blocks: []string{"path", "dns"}, Attributes: slices.Concat(requestAttributes, []Attribute{
	{"hosts", "further hosts; all of them, if the label has no dot", `["www.example.org"]`, ""},
	{"nodes", "the nodes that serve it", `["n1", "n2"]`, "all"},
	{"floating_addresses", "[addresses that move](../guides/WAY-IN.md#a-floating-address) to a node which can serve it", `["192.168.1.50"]`, "none"},
	{"hairpin", "the system's services [reach the hosts at a node](../guides/NETWORK.md#published-hosts), whatever DNS says", `true`, "behind NAT"},
	{"tls", "where certificates come from: `\"auto\"` (ACME), `\"local\"` (the local CA) or `\"own\"`. `\"off\"`: plain HTTP", `"local"`, "`\"auto\"`; `\"own\"` with `certificate`"},
	{"certificate", "for `\"own\"`: the secret with the certificate chain, as PEM", `secret.shop-chain`, ""},
	{"key", "for `\"own\"`: the secret with its private key, as PEM", `secret.shop-key`, ""},
	{"dns_hook", "for `\"auto\"`: the name of the hook that answers DNS-01 challenges, which wildcards need", `"cloudflare"`, "HTTP-01"},
	{"dns_env", "environment variables for that hook", `{ CF_TOKEN = secret.cloudflare }`, ""},
	{"trusted_proxies", "the addresses and networks of load balancers whose `X-Forwarded-For` is believed", `["10.0.0.0/24"]`, "none"},
	{"proxy_protocol", "these balancers name the client by the PROXY protocol", `true`, "`false`"},
	{"maintenance", "answer with the maintenance page, and status 503", `true`, "`false`"},
	{"maintenance_page", "that page, as HTML; usually `file(\"maintenance.html\")`", `"<h1>Back soon</h1>"`, "a plain page"},
	{"maintenance_allow", "clients that reach the services during maintenance", `["192.0.2.7"]`, "none"},
})}

var ingressPath = Block{Name: "path", Label: "/PREFIX", Attributes: slices.Concat(requestAttributes, []Attribute{
	{"exact", "the block covers only this path, and none below", `true`, "`false`"},
	{"strip_prefix", "the service gets the path without the prefix", `true`, "`false`"},
})}

var ingressDNS = Block{Name: "dns", Attributes: []Attribute{
	{"provider", "how the zone is changed: `\"cloudflare\"`, `\"rfc2136\"` or `\"hook\"`", `"cloudflare"`, "must be given"},
	{"records", "keep the hosts' A and AAAA records at the nodes that can serve them", `false`, "`true`"},
	{"ttl", "the TTL of those records, up to an hour", `"2m"`, "`\"1m\"`"},
	{"challenge", "prove the hosts to the CA by TXT records (DNS-01), and not on port 80", `false`, "`true`"},
	{"token", "for `\"cloudflare\"`: the secret with an API token that may read the zone and edit its DNS", `secret.cloudflare`, ""},
	{"server", "for `\"rfc2136\"`: the zone's primary name server, with or without a port", `"ns1.example.org"`, ""},
	{"key_name", "for `\"rfc2136\"`: the name of the TSIG key", `"isonomia"`, ""},
	{"key", "for `\"rfc2136\"`: the secret with that key, in base64", `secret.tsig`, ""},
	{"algorithm", "for `\"rfc2136\"`: that of the key", `"hmac-sha512"`, "`\"hmac-sha256\"`"},
	{"hook", "for `\"hook\"`: its name", `"zone"`, ""},
	{"env", "for `\"hook\"`: its environment variables", `{ API_TOKEN = secret.dns }`, ""},
}}
