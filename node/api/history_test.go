package api

import (
	"io"
	"net/http"
	"testing"
)

func TestOneGenerationFromAnEarlierRelease(t *testing.T) {
	t.Parallel()
	c := NewClient(serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `[{"generation":2},{"generation":1}]`)
	})))
	defer c.Close()
	if got, err := c.HistoryWithChanges(t.Context(), HistoryQuery{Generation: 1}); err != nil || len(got) != 1 || got[0].Generation != 1 {
		t.Errorf("generation 1: %+v, %v", got, err)
	}
	if _, err := c.HistoryWithChanges(t.Context(), HistoryQuery{Generation: 3}); CodeOf(err) != CodeNotFound {
		t.Errorf("generation 3: %v", err)
	}
}
