package randomops

import (
	"fmt"
	"slices"
	"strings"
)

// Records is a sorted set of the numbers that containers have acknowledged.
type Records []int

func (r Records) plus(more Records) Records {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(r, more))))
}

func (r Records) minus(others Records) Records {
	return slices.DeleteFunc(slices.Clone(r), func(n int) bool {
		_, found := slices.BinarySearch(others, n)
		return found
	})
}

// String abbreviates runs, as in "1-4 7".
func (r Records) String() string {
	var runs []string
	for first, i := 0, 0; i < len(r); i++ {
		if i+1 < len(r) && r[i+1] == r[i]+1 {
			continue
		}
		run := fmt.Sprint(r[first])
		if i > first {
			run += fmt.Sprint("-", r[i])
		}
		runs, first = append(runs, run), i+1
	}
	return "[" + strings.Join(runs, " ") + "]"
}

// content bounds the records of a data set. Those outside must and may must not exist.
type content struct{ must, may Records }

// contents lists alternatives, of which one must hold.
type contents []content

func (all contents) plus(must, may Records) (grown contents) {
	for _, c := range all {
		grown = append(grown, content{c.must.plus(must), c.may.plus(may)})
	}
	return grown
}

// check returns how the records differ from the nearest alternative, if they fit none.
func (all contents) check(seen Records) error {
	var lost, extra Records
	for i, c := range all {
		l, e := c.must.minus(seen), seen.minus(c.must).minus(c.may)
		if i == 0 || len(l)+len(e) < len(lost)+len(extra) {
			lost, extra = l, e
		}
	}
	switch {
	case len(lost) > 0:
		return fmt.Errorf("lacks the records %v; it has %v", lost, seen)
	case len(extra) > 0:
		return fmt.Errorf("has the records %v, which must be gone; it has %v", extra, seen)
	}
	return nil
}

// stepNumber counts from 1. Zero means never.
type stepNumber int

// moment is what a data set may have held at some time during a step.
type moment struct {
	step stepNumber
	contents
}

// history is what is known of one data set.
type history struct {
	now      contents
	past     []moment
	exists   bool       // it has been deployed since it was last deleted
	replaced stepNumber // when a command last replaced its records
	deleted  stepNumber
	snapshot stepNumber // when a command last promised a snapshot of it
	backup   stepNumber // the same for a backup
}

// during returns all that the data set may have held in the given steps.
func (h history) during(from, until stepNumber) (held contents) {
	for _, m := range h.past {
		if from <= m.step && m.step <= until {
			held = append(held, m.contents...)
		}
	}
	return held
}

// remember adds the present records to the past. A copy that is made in this step may also have those written meanwhile.
func (h history) remember(step stepNumber, meanwhile Records) history {
	h.past = append(slices.Clip(h.past), moment{step, h.now.plus(nil, meanwhile)})
	return h
}
