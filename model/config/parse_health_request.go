package config

import (
	"cmp"

	"golang.org/x/net/http/httpguts"
)

// healthRequest reads what an HTTP check sends besides its path.
func (r *reader) healthRequest(h *Health, c content) {
	host, headers := c.has("host"), c.has("headers")
	if a := cmp.Or(host, headers); a != nil && c.has("http") == nil {
		r.rep.fail(a.nameAt, `Add http = "/healthz", or remove it.`, "%s of a health block needs http", a.name)
		return
	}
	h.Headers = r.headers(headers, nil)
	text, given := r.stringOf(host, "shop.example.org")
	if inHeaders, has := h.Headers["Host"]; has { // as Kubernetes and curl take it
		if given {
			r.rep.fail(headers.nameAt, "Keep one of the two.", "health has both host and a header Host")
		}
		delete(h.Headers, "Host")
		text, given, host = inHeaders, true, headers
	}
	if h.Host = text; given && (text == "" || !httpguts.ValidHostHeader(text) || text[0] == '*') {
		r.rep.fail(host.expr.Range(), `Write the name alone, in ASCII: "shop.example.org".`, "%q cannot be the host of a request", text)
	}
	if len(h.Headers) == 0 {
		h.Headers = nil
	}
}
