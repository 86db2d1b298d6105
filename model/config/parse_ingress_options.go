package config

import (
	"fmt"

	"golang.org/x/net/http/httpguts"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// optionOff switches off what a path would inherit. An empty text does not, because a variable that is not set gives one.
const optionOff = "off"

func (r *reader) hairpin(a *attribute) state.Hairpin {
	switch {
	case a == nil:
		return "" // the plan decides
	case r.boolOf(a, false):
		return state.HairpinOn
	}
	return state.HairpinOff
}

func (r *reader) affinity(a *attribute, inherited state.Affinity) state.Affinity {
	text := r.oneOf(a, []string{string(state.AffinityCookie), string(state.AffinityAddress), optionOff}, string(inherited), "affinity cannot be %q")
	if text == optionOff {
		return ""
	}
	return state.Affinity(text)
}

func (r *reader) bufferRequests(a *attribute, inherited int64) int64 {
	size := r.bodySize(a, optionOff, inherited)
	if a != nil && size > state.MaxBufferedRequest {
		r.rep.fail(a.expr.Range(), fmt.Sprintf(`Write "%dMiB" or less. buffer_requests does not limit request bodies that have a Content-Length.`, state.MaxBufferedRequest>>20),
			"buffer_requests is too large: a node must have room to buffer whole request bodies")
	}
	return size
}

func (r *reader) requestHeaders(a *attribute, inherited map[string]string) map[string]string {
	headers := r.headers(a, inherited)
	if a != nil && !httpguts.ValidHostHeader(headers["Host"]) {
		r.rep.fail(a.expr.Range(), "Write only a host name, with or without a port.", "header Host cannot be %.100q", headers["Host"])
	}
	return headers
}
