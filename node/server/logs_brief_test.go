package server

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLogStyle(t *testing.T) {
	const hidden = "(hidden)"
	full := logStyle{}
	brief := logStyle{brief: true}
	container := logStyle{brief: true, isContainer: true}
	scheduled := logStyle{brief: true, isScheduled: true}
	for _, c := range []struct {
		style         logStyle
		stream        byte
		stored, shown string
	}{
		{container, 'k', "started process:n/a#1 as pid 7", "container started"},
		{brief, 'k', "ended process:n/a#1: killed by signal 9 (killed) after 2.0 s", "process killed by signal 9 (killed) after 2.0 s"},
		{full, 'k', "started process:n/a#1 as pid 7", "started process:n/a#1 as pid 7"},
		{full, 'k', "started run:n/a-X#1 as pid 7", hidden},
		{full, 'k', "ended run:n/a-X#1: killed by signal 9 (killed) after 0.0 s", hidden},
		{container, 'k', "ended run:n/a-X#1: ended for lack of a lease after 9.0 s", "the container of isonomia run ended for lack of a lease after 9.0 s"},
		{container, 'k', "started job:n/a#1 as pid 7", hidden},
		{container, 'k', "ended job:n/a#1: exited with status 0 after 0.0 s", hidden},
		{container, 'k', "ended job:n/a#1: exited with status 3 after 0.0 s", "job exited with status 3 after 0.0 s"},
		{full, 'k', "ended job:n/a#1: exited with status 0 after 0.0 s", "ended job:n/a#1: exited with status 0 after 0.0 s"},
		{scheduled, 'k', "started process:n/a#1 as pid 7", hidden},
		{brief, 'k', "lost 3 lines: they could not be written", "lost 3 lines: they could not be written"},
		{brief, 'o', "started job:n/a#1 as pid 7", "started job:n/a#1 as pid 7"},
	} {
		line, shown := c.style.formatLine(logs.Line{Stream: c.stream, Text: c.stored})
		if !shown {
			line.Text = hidden
		}
		if line.Text != c.shown {
			t.Errorf("%+v shows %q as %q, not as %q", c.style, c.stored, line.Text, c.shown)
		}
	}
}

func TestLinesFromBeforeAClockStepAreNotTheNewest(t *testing.T) {
	at := func(service string, second int64) api.LogLine {
		return api.LogLine{Service: service, At: time.Unix(second, 0)}
	}
	idle, busy := []api.LogLine{at("idle", 90), at("idle", 99)}, []api.LogLine{at("busy", 95), at("busy", 10), at("busy", 11)}
	merged := mergeLogs([]logLines{slices.Values(idle), slices.Values(busy)}, time.Unix(20, 0))
	if got, want := slices.Collect(merged), []api.LogLine{idle[0], busy[0], idle[1], busy[1], busy[2]}; !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestLogsAreMergedByTimeAndNode(t *testing.T) {
	log := func(node string, seconds ...int64) logLines {
		var all []api.LogLine
		for _, s := range seconds {
			all = append(all, api.LogLine{Node: node, At: time.Unix(s, 0)})
		}
		return slices.Values(all)
	}
	merged := mergeLogs([]logLines{log("c", 1, 2, 7), log("d"), log("a", 2, 2, 5), log("b", 0, 6, 8, 9)}, time.Time{})
	for tail, want := range map[int]string{0: "", 3: "cbb", 100: "bcaacabcbb"} {
		got := ""
		for _, l := range lastLines(merged, tail) {
			got += l.Node
		}
		if got != want {
			t.Errorf("tail %d: %q, want %q", tail, got, want)
		}
	}
}

func TestLogSearchIgnoresColourCodes(t *testing.T) {
	const line = "\x1b[31mERROR\x1b[0m disk full\r"
	for pattern, want := range map[string]bool{"error disk": true, "^ERROR": true, "full$": true, "31": false, "0m": false} {
		q, err := parseLogQuery(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/logs?grep="+url.QueryEscape(pattern), nil))
		if got := q.matches(time.Time{}, line); err != nil || got != want {
			t.Errorf("%q matches: %t, %v", pattern, got, err)
		}
	}
}
