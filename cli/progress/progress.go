// Package progress shows the progress of long operations: with bars on a terminal, and with plain lines elsewhere.
package progress

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
)

// Display shows permanent lines and temporary progress meters. On a terminal the meters are bars below the lines;
// elsewhere there are only lines.
type Display interface {
	// Line prints text permanently. The text may have several lines.
	Line(text string)
	// Meter starts the meter for one task. The caller must End it before starting the next.
	Meter(name string) Meter
	// Close removes the meters. Nothing may be shown after it.
	Close()
}

// Meter shows the progress of one task.
type Meter interface {
	// Set updates the meter. total is 0 if unknown, and note describes the current step.
	Set(current, total int64, note string)
	End()
}

// Bars returns the display for a terminal of width columns that can move its cursor.
func Bars(terminal io.Writer, width int) Display {
	return &barDisplay{progress: mpb.New(mpb.WithOutput(terminal), mpb.WithWidth(30)), width: width}
}

// Lines returns the display for files and pipes. It prints a task's name once the task has taken longer than slow.
func Lines(w io.Writer, slow time.Duration) Display { return &lineDisplay{w: w, slow: slow} }

// lineDisplay is for files, pipes and CI. A meter prints one line, and only if its task is slow.
type lineDisplay struct {
	mu   sync.Mutex // guards w
	w    io.Writer
	slow time.Duration
}

func (d *lineDisplay) Line(text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintln(d.w, text)
}

func (d *lineDisplay) Meter(name string) Meter {
	return lineMeter{time.AfterFunc(d.slow, func() { d.Line("(" + name + ")") })}
}

func (d *lineDisplay) Close() {}

type lineMeter struct{ timer *time.Timer }

func (m lineMeter) Set(int64, int64, string) {}
func (m lineMeter) End()                     { m.timer.Stop() }

type noMeter struct{}

func (noMeter) Set(int64, int64, string) {}
func (noMeter) End()                     {}

type barDisplay struct {
	progress *mpb.Progress
	width    int
}

// Line prints text above the bars. Package mpb does not truncate it, so a long line may take several rows.
func (d *barDisplay) Line(text string) {
	_, _ = io.WriteString(d.progress, words.Tame(text)+"\n") // the terminal is gone: nothing to show, the work goes on
}

func (d *barDisplay) Meter(name string) Meter {
	m := &barMeter{}
	room := max(d.width-30-len(name)-16, 0) // bar, name, counters
	bar, err := d.progress.Add(0, mpb.BarStyle().Lbound("[").Filler("=").Tip(">").Padding(" ").Rbound("]").Build(),
		mpb.BarFillerTrim(), mpb.PrependDecorators(decor.Name(name+" ")),
		mpb.AppendDecorators(decor.Any(func(s decor.Statistics) string { return " " + m.text(s, room) })))
	if err != nil {
		return noMeter{} // the terminal is gone
	}
	m.bar = bar
	return m
}

func (d *barDisplay) Close() { d.progress.Wait() }

type barMeter struct {
	bar  *mpb.Bar
	note atomic.Pointer[string]
}

func (m *barMeter) text(s decor.Statistics, room int) string {
	text := fmt.Sprint(s.Current)
	if s.Total > 0 {
		text = fmt.Sprintf("%d/%d", s.Current, s.Total)
	}
	if note := m.note.Load(); note != nil && *note != "" {
		text += " " + cut(*note, room)
	}
	return text
}

func (m *barMeter) Set(current, total int64, note string) {
	note = words.OneLine(note)
	m.note.Store(&note)
	m.bar.SetTotal(max(total, 0), false)
	m.bar.SetCurrent(current)
}

func (m *barMeter) End() { m.bar.Abort(true) }

// cut shortens text to room runes.
func cut(text string, room int) string {
	runes := []rune(text)
	if len(runes) <= room {
		return text
	}
	if room < 2 {
		return ""
	}
	return strings.TrimRight(string(runes[:room-1]), " ,") + "…"
}
