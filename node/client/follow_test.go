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
	stream := func(items, end string) iter.Seq2[api.Event, error] { // an item is a node and a second
		return func(yield func(api.Event, error) bool) {
			for item := range strings.FieldsSeq(items) {
				yield(api.Event{Node: item[:1], At: time.Unix(int64(item[1]), 0), Message: item}, nil)
			}
			yield(api.Event{}, &api.Error{Code: end})
		}
	}
	c := &Client{API: api.NewClientWithTransport("", livingNode{})}
	resume := func() iter.Seq2[api.Event, error] {
		return stream("a1 c1 a2 b3 b4 c4 a5 a5+ a6", api.CodeDenied)
	}
	var got []string
	for item, err := range followEvents(t.Context(), c, stream("a2 b3 a5", api.CodeUnreachable), resume) {
		got = append(got, item.Message+api.CodeOf(err))
	}
	if want := strings.Fields("a2 b3 a5 b4 c4 a5+ a6 " + api.CodeDenied); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
