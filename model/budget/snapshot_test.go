package budget

import (
	"testing"
	"time"
)

func TestObstacle(t *testing.T) {
	t.Parallel()
	large := func(f Forecast) Forecast {
		f.Bytes = 1 << 30
		return f
	}
	allowances := []Allowance{OptionalBeforeUpdate(), DefaultCopy(), RequiredSnapshot()}
	for name, c := range map[string]struct {
		forecast Forecast
		want     [3]Obstacle
	}{
		"large and quiet":            {forecast: large(Forecast{Walk: time.Second / 2})},
		"small on a stalled machine": {forecast: Forecast{Bytes: 1 << 20, Walk: time.Minute, Copy: time.Hour}},
		"few files seen, slowly":     {Forecast{Partial: true, Copy: time.Minute}, [3]Obstacle{LongDelay}},
		"a busy file":                {large(Forecast{Walk: time.Second / 2, BusyRead: time.Second}), [3]Obstacle{LongPause}},
		"just too busy":              {large(Forecast{BusyRead: 25 * time.Second}), [3]Obstacle{LongPause, LongPause}},
		"far too busy":               {large(Forecast{BusyRead: time.Minute}), [3]Obstacle{LongPause, LongPause, LongPause}},
		"a long first copy":          {large(Forecast{Copy: time.Hour}), [3]Obstacle{LongDelay}},
		"no room":                    {Forecast{Lack: 1}, [3]Obstacle{NoRoom, NoRoom}},
	} {
		for i, allowed := range allowances {
			if got := allowed.Obstacle(c.forecast); got != c.want[i] {
				t.Errorf("%s with %+v: obstacle %d, want %d", name, allowed, got, c.want[i])
			}
		}
	}
}
