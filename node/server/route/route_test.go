package route

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestFlagsReachTheHandlerAsOneOrNotAtAll(t *testing.T) {
	t.Parallel()
	var got string
	rt := Route{Params: Params{Query[bool]("a", ""), Query[bool]("b", ""), Query[int]("tail", "")},
		Handler: func(_ http.ResponseWriter, r *http.Request) { got = r.URL.RawQuery }}
	for query, want := range map[string]string{"": "", "a=1": "a=1", "a=true&b=false": "a=1", "a=0&b=True&tail=0": "b=1&tail=0", "a=yes": "a=1", "a=": ""} {
		rt.ServeHTTP(nil, httptest.NewRequest(http.MethodGet, "/?"+query, nil))
		if got != want {
			t.Errorf("%q became %q, want %q", query, got, want)
		}
	}
}
