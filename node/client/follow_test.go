package client

import (
	"iter"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

type livingNode struct{}

func (livingNode) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func TestFollowRepeatsAndLosesNothing(t *testing.T) {
	t.Parallel()
	stream := func(items, end string) iter.Seq2[string, error] { // an item is a node and a second
		return func(yield func(string, error) bool) {
			for item := range strings.FieldsSeq(items) {
				yield(item, nil)
			}
			yield("", &api.Error{Code: end})
		}
	}
	c := &Client{API: api.NewClientWithTransport("", livingNode{})}
	resume := func() iter.Seq2[string, error] {
		return stream("a1 c1 a2 b3 b4 c4 a5 a5+ a6", api.CodeDenied)
	}
	origin := func(item string) (string, time.Time) { return item[:1], time.Unix(int64(item[1]), 0) }
	var got []string
	for item, err := range followStream(t.Context(), c, stream("a2 b3 a5", api.CodeUnreachable), resume, origin) {
		got = append(got, item+api.CodeOf(err))
	}
	if want := strings.Fields("a2 b3 a5 b4 c4 a5+ a6 " + api.CodeDenied); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
