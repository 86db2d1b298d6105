package logs

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// MaxWhole is how many bytes of one line Whole joins. A longer line comes in pieces that have Cut set.
const MaxWhole = 256 << 10

// Whole joins the records of long lines. A line whose end is missing has Cut set. If followed is set, a partial line
// that the keeper wrote after a pause, such as a prompt, is yielded at once, and the beginning of a long line is not yielded without its end.
func Whole(records iter.Seq2[Line, error], followed bool) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		open := map[byte]*unfinished{} // by stream
		for l, err := range records {
			u := open[l.Stream]
			if err != nil || u == nil && !l.Cut {
				if !yield(l, err) {
					return
				}
				continue
			}
			if u == nil {
				u = &unfinished{first: l}
				open[l.Stream] = u
			}
			u.text.WriteString(l.Text)
			u.first.End = l.End
			waits := followed && len(l.Text) < MaxLine
			if l.Cut && !waits && u.text.Len() < MaxWhole {
				continue
			}
			delete(open, l.Stream)
			if !yield(u.line(l.Cut), nil) {
				return
			}
		}
		if followed { // whoever goes on from here gets these lines whole
			return
		}
		for _, stream := range slices.Sorted(maps.Keys(open)) {
			if !yield(open[stream].line(true), nil) {
				return
			}
		}
	}
}

// unfinished is a line of which some records are known.
type unfinished struct {
	first Line
	text  strings.Builder
}

func (u *unfinished) line(cut bool) Line {
	l := u.first
	l.Cut, l.Text = cut, u.text.String()
	return l
}
