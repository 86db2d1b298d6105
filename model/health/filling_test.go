package health

import (
	"strings"
	"testing"
	"time"
)

func TestFilling(t *testing.T) {
	t.Parallel()
	const gb, size, reserve, hours = 1 << 30, 40 << 30, 256 << 20, 30 * 24
	nightly := func(hour int64) int64 { return map[bool]int64{true: 5 * gb}[hour%24 == 3] }
	for name, c := range map[string]struct {
		free       func(hour int64) int64
		from, till int64 // the first hour with an outlook is between these; 0: there is none
		says       string
	}{
		"steady":           {func(int64) int64 { return 8 * gb }, 0, 0, ""},
		"nightly peaks":    {func(h int64) int64 { return 10*gb - nightly(h) }, 0, 0, ""},
		"one large import": {func(h int64) int64 { return 35*gb - min(h/100, 1)*29*gb }, 0, 0, ""},
		"nearly full":      {func(h int64) int64 { return 8*gb - min(h/100, 1)*5*gb }, 99, 101, "has 3 GiB of 40 GiB free"},
		"2 GB a day":       {func(h int64) int64 { return 30*gb - h*gb/12 }, 7 * 24, 9 * 24, "will be full within 7 days"},
		"peaks fill it":    {func(h int64) int64 { return 20*gb - h*gb/24 - nightly(h) }, 7 * 24, 9 * 24, "loses 1 GiB a day"},
	} {
		var f Filling
		hour := int64(0)
		for ; hour < hours && f.Outlook() == ""; hour++ {
			f = f.After(time.Unix(1_800_000_000+3600*hour, 0), size, c.free(hour), reserve)
		}
		if inTime := hour > c.from && hour <= c.till+1 || c.till == 0 && hour == hours; !inTime || !strings.Contains(f.Outlook(), c.says) {
			t.Errorf("%s: after %d hours: %q", name, hour, f.Outlook())
		}
	}
}

func TestOutlookIsSteady(t *testing.T) {
	t.Parallel()
	const size = 20 << 30
	var f Filling
	texts := map[string]bool{}
	for i := range int64(100) {
		f = f.After(time.Unix(1_800_000_000+i, 0), size, size/10-10<<20+i%2*20<<20, 0)
		texts[f.Outlook()] = true
	}
	if f = f.After(time.Unix(1_800_000_100, 0), size, size/5, 0); len(texts) != 1 || texts[""] || f.Outlook() != "" {
		t.Errorf("near the limit %v, and then %q", texts, f.Outlook())
	}
}
