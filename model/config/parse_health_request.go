package config

import (
	"cmp"

	"golang.org/x/net/http/httpguts"
)

// healthRequest reads host and headers of a health block; nil if it has neither.
func (r *reader) healthRequest(c content) *HealthRequest {
	host, headers := c.has("host"), c.has("headers")
	if a := cmp.Or(host, headers); a != nil && c.has("http") == nil {
		r.rep.fail(a.nameAt, `Add http = "/healthz", or remove it.`, "%s of a health block needs http", a.name)
		return nil
	}
	all := r.headers(headers, nil)
	text, given := r.stringOf(host, "shop.example.org")
	if inHeaders, has := all["Host"]; has { // as Kubernetes and curl take it
		if given {
			r.rep.fail(headers.nameAt, "Keep one of the two.", "health has both host and a header Host")
		}
		delete(all, "Host")
		text, given, host = inHeaders, true, headers
	}
	if given && (text == "" || !httpguts.ValidHostHeader(text) || text[0] == '*') {
		r.rep.fail(host.expr.Range(), `Write the name alone, in ASCII: "shop.example.org".`, "%q cannot be the host of a request", text)
	}
	switch {
	case len(all) > 0:
		return &HealthRequest{Host: text, Headers: all}
	case given:
		return &HealthRequest{Host: text}
	}
	return nil
}
