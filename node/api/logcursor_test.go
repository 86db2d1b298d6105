package api

import (
	"net/url"
	"testing"
	"time"
)

func TestALogCursorSurvivesARequest(t *testing.T) {
	t.Parallel()
	var c LogCursor
	pass := c.Track()
	for _, l := range []LogLine{{Node: "n1", Service: "web", Index: 1, Stream: "stdout", Position: 1 << 62}, {Node: "n1", Service: "db", Position: 7}, {Node: "n1"},
		{Node: "n2", Service: "web", Stream: "stderr", Position: 9}, {Node: "n3", Gap: GapBegins}} {
		pass(l)
	}
	params := url.Values{}
	c.AddTo(params)
	sent, err := ParseLogCursor(params)
	if err != nil {
		t.Fatal(err)
	}
	for log, want := range map[LogLine]int64{{Node: "n1", Service: "web", Index: 1}: 1 << 62, {Node: "n1", Service: "db"}: 7, {Node: "n1", Service: "new"}: 0,
		{Node: "n2", Service: "web"}: 9, {Node: "n2", Service: "db"}: -1, {Node: "n3", Service: "web"}: -1} {
		if got, isKnown := sent.PositionIn(log); isKnown != (want >= 0) || isKnown && got != uint64(want) {
			t.Errorf("%+v is at %d (known: %t), not at %d", log, got, isKnown, want)
		}
	}
	if _, err := ParseLogCursor(url.Values{"from": {"n1/web/0"}}); CodeOf(err) != CodeUsage {
		t.Errorf("a cursor without a position: %v", err)
	}
}

func TestALogCursorRepeatsNothingOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	var c LogCursor
	got := ""
	for i, answer := range []string{"112", "11234", "1123450"} { // the last one has positions, and a step of the clock
		isNew := c.Track()
		for n, second := range answer {
			if isNew(LogLine{Node: "n1", Service: "web", Stream: "stdout", At: time.Unix(int64(second), 0), Position: uint64(i / 2 * (n + 1))}) {
				got += string(second)
			}
		}
	}
	if got != "1123450" {
		t.Errorf("got %s", got)
	}
}
