package config

import (
	"fmt"

	"golang.org/x/net/http/httpguts"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// optionOffKeyword disables an option that a path would otherwise inherit. An empty string does not, because an unset variable evaluates to "".
const optionOffKeyword = "off"

func (r *reader) readHairpinMode(a *attribute) state.Hairpin {
	switch {
	case a == nil:
		return "" // the attribute is absent, so package plan chooses the default hairpin mode
	case r.boolOf(a, false):
		return state.HairpinOn
	}
	return state.HairpinOff
}

func (r *reader) readSessionAffinity(a *attribute, inherited state.Affinity) state.Affinity {
	text := r.oneOf(a, []string{string(state.AffinityCookie), string(state.AffinityAddress), optionOffKeyword}, string(inherited), "affinity cannot be %q")
	if text == optionOffKeyword {
		return ""
	}
	return state.Affinity(text)
}

func (r *reader) readRequestBufferSize(a *attribute, inherited int64) int64 {
	size := r.readBodySize(a, optionOffKeyword, inherited)
	if a != nil && size > state.MaxBufferedRequest {
		r.rep.fail(a.expr.Range(), fmt.Sprintf(`Write "%dMiB" or less. buffer_requests does not limit request bodies that have a Content-Length.`, state.MaxBufferedRequest>>20),
			"buffer_requests is too large: a node must have room to buffer whole request bodies")
	}
	return size
}

func (r *reader) readRequestHeaders(a *attribute, inherited map[string]string) map[string]string {
	headers := r.readHTTPHeaders(a, inherited)
	if a != nil && !httpguts.ValidHostHeader(headers["Host"]) {
		r.rep.fail(a.expr.Range(), "Write only a host name, with or without a port.", "header Host cannot be %.100q", headers["Host"])
	}
	return headers
}
