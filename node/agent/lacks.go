package agent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/programs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Lacks tracks the programs that services require and this node does not have. They become an attribute of the node, so that the leader
// chooses other nodes. A node finds out only when an instance requires the program.
type Lacks struct {
	changed chan struct{} // capacity 1: one more was found

	mu    sync.Mutex // guards what follows
	found map[string]time.Time
}

const (
	maxLacks    = 50
	lookAgain   = 30 * time.Second // somebody may install the program
	lacksBounds = ", "             // between those in the attribute
)

func newLacks() *Lacks { return &Lacks{changed: make(chan struct{}, 1), found: map[string]time.Time{}} }

// check refuses an instance whose programs are not here.
func (l *Lacks) check(ctx context.Context, _ *state.State, r state.Instance) error {
	for _, text := range r.Requires {
		required, err := types.ParseRequirement(text)
		if err == nil {
			err = programs.Check(ctx, required)
		}
		if err != nil {
			l.meet(err)
			return err
		}
	}
	return nil
}

// meet records the missing program that err names, if any.
func (l *Lacks) meet(err error) {
	var lack *programs.LackError
	if !errors.As(err, &lack) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	text := lack.Requirement.String()
	if _, known := l.found[text]; known || len(l.found) == maxLacks {
		return
	}
	l.found[text] = time.Now()
	wait.Wake(l.changed)
}

// due merges the announced list into l, and returns the programs to check again.
func (l *Lacks) due(announced string) (again []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for text := range strings.SplitSeq(announced, lacksBounds) {
		if _, known := l.found[text]; !known && text != "" && len(l.found) < maxLacks {
			l.found[text] = time.Time{}
		}
	}
	for text, looked := range l.found {
		if time.Since(looked) > lookAgain {
			l.found[text] = time.Now()
			again = append(again, text)
		}
	}
	return again
}

// Still returns the attribute that lists the programs that are still missing. It checks each one again after lookAgain.
func (l *Lacks) Still(ctx context.Context, announced string) string {
	var there []string
	for _, text := range l.due(announced) {
		if r, err := types.ParseRequirement(text); err != nil || programs.Check(ctx, r) == nil {
			there = append(there, text)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, text := range there {
		delete(l.found, text)
	}
	return strings.Join(slices.Sorted(maps.Keys(l.found)), lacksBounds)
}

// Expire has the next call of Still check all programs again.
func (l *Lacks) Expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for text := range l.found {
		l.found[text] = time.Time{}
	}
}

// Found returns a channel that signals when another program is found to be missing.
func (l *Lacks) Found() <-chan struct{} { return l.changed }
