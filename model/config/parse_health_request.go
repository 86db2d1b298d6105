package config

import (
	"cmp"

	"golang.org/x/net/http/httpguts"
)

// readHealthRequest reads the host and headers attributes of a health block. It returns nil if the block has neither.
func (r *reader) readHealthRequest(c content) *HealthRequest {
	host, headers := c.has("host"), c.has("headers")
	if a := cmp.Or(host, headers); a != nil && c.has("http") == nil {
		r.rep.fail(a.nameAt, `Add http = "/healthz", or remove this attribute.`, "%s in a health block needs the attribute http", a.name)
		return nil
	}
	all := r.readHeaders(headers, nil)
	text, given := r.stringOf(host, "shop.example.org")
	if inHeaders, has := all["Host"]; has { // accept a Host header too, as Kubernetes and curl do
		if given {
			r.rep.fail(headers.nameAt, "Keep either the host attribute or the Host header.", "the health block has both the attribute host and a Host header")
		}
		delete(all, "Host")
		text, given, host = inHeaders, true, headers
	}
	if given && (text == "" || !httpguts.ValidHostHeader(text) || text[0] == '*') {
		r.rep.fail(host.expr.Range(), `Write only the host name, in ASCII: "shop.example.org".`, "%q cannot be the host of a request", text)
	}
	switch {
	case len(all) > 0:
		return &HealthRequest{Host: text, Headers: all}
	case given:
		return &HealthRequest{Host: text}
	}
	return nil
}
