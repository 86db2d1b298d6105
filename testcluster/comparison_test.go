//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/testcluster/comparison"
)

const (
	// recordingsEnv names a directory. Docker plays only the seeds of which it has no recording, and adds theirs.
	recordingsEnv = "ISONOMIA_COMPARE_RECORDINGS"
	// shrinkEnv limits how long a failure is shrunk, such as 0s.
	shrinkEnv = "ISONOMIA_COMPARE_SHRINK_FOR"

	// A command that takes longer counts as one that never ends. An update that keeps crashing beside its old container is tried for two minutes.
	comparedCommandLimit = 3 * time.Minute
	// effectPatience is how long after the end of a command the containers may take to settle. Shrinking has less,
	// because most of its attempts wait in vain.
	effectPatience    = 15 * time.Second
	shrinkingPatience = 3 * time.Second
)

// TestSameAsDockerCompose plays the scripts that seeds draw with Docker Compose and with Isonomia. See package comparison.
//
//soak:compose
func TestSameAsDockerCompose(t *testing.T) {
	soak.Only(t)
	images, first := newComparisonRegistry(t), testkit.Seed(t)
	c := &comparer{docker: composeMachineWithDocker(t, images), ours: composeMachineWithIsonomia(t, images), recordings: os.Getenv(recordingsEnv), skipIfLate: soak.SkipIfLate}
	t.Cleanup(func() { t.Log(c.summary()) })
	for i := range soak.Count(t, 1, 4, 200) {
		c.compareSeed(t, first+uint64(i))
	}
}

// TestSameAsRecordedDockerCompose_Long needs no Docker.
func TestSameAsRecordedDockerCompose_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := &comparer{ours: composeMachineWithIsonomia(t, newComparisonRegistry(t)), recordings: comparisonDir}
	files, _ := filepath.Glob(comparisonDir + "/seed-*.txt")
	if len(files) == 0 {
		t.Fatal("no seed is recorded")
	}
	for _, file := range files {
		var seed uint64
		_, err := fmt.Sscanf(filepath.Base(file), recordingName, &seed)
		succeeded(t, err)
		c.compareSeed(t, seed)
	}
}

const recordingName = "seed-%d.txt"

type comparer struct {
	docker, ours *composeMachine // docker is nil if there are only recordings
	recordings   string
	skipIfLate   func(*testing.T) // only the soak has a time limit

	mu      sync.Mutex
	agreed  int                    // seeds; guarded by mu, as all below
	allowed map[comparison.Row]int // in how many steps of those seeds
	shrunk  []string               // the kinds of failure, so that each takes the time only once
}

func (c *comparer) summary() string {
	return fmt.Sprintf("%d seeds agree with Docker. Steps in which a row of the manual allowed a difference: %v", c.agreed, c.allowed)
}

var errAllowedEnding = errors.New("a row of the manual allows this refusal, and the later steps cannot be compared")

// mismatch is the first step of a script in which Isonomia differs.
type mismatch struct {
	step    int
	command comparison.Command
	reason  error
	said    string
}

func (m *mismatch) String() string {
	return fmt.Sprintf("step %d, %s:\n%v\nIsonomia said:\n%s", m.step+1, m.command, m.reason, m.said)
}

// kind is what shrinking must preserve.
func (m *mismatch) kind() string {
	all, differs := errors.AsType[comparison.Differences](m.reason)
	switch {
	case !differs:
		return m.command.Verb + " does not settle"
	case all[0].Kind == comparison.Exit:
		return fmt.Sprint(m.command.Verb, " exits with ", all[0].Ours, " for ", all[0].Docker)
	}
	return fmt.Sprint(m.command.Verb, " ", all[0].Kind, all[0].Docker == "", all[0].Ours == "")
}

func (c *comparer) compareSeed(t *testing.T, seed uint64) {
	t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		t.Parallel()
		if c.skipIfLate != nil {
			c.skipIfLate(t)
		}
		script := comparison.Draw(seed)
		allowed, m := c.playWithIsonomia(t, script, c.expectation(t, seed, script), effectPatience)
		if m == nil {
			c.count(allowed)
			return
		}
		if errors.Is(m.reason, errAllowedEnding) {
			t.Skipf("seed %d agrees until %s", seed, m)
		}
		script.Steps = script.Steps[:m.step+1]
		script, last := c.shrink(t, script, m)
		if last != m {
			t.Logf("seed %d, before shrinking: %s", seed, m)
		}
		t.Errorf("seed %d, %s\nTo see it again:\n%s", seed, last, script)
	})
}

func (c *comparer) count(allowed map[comparison.Row]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agreed++
	for row, steps := range c.allowed {
		allowed[row] += steps
	}
	c.allowed = maps.Clone(allowed)
}

// expectation returns Docker's facts for a seed.
func (c *comparer) expectation(t *testing.T, seed uint64, script comparison.Script) []comparison.Facts {
	file := filepath.Join(c.recordings, fmt.Sprintf(recordingName, seed))
	text, _ := os.ReadFile(file) // a missing one is outdated too
	facts, err := script.ReadRecording(string(text))
	if err == nil {
		return facts
	}
	if c.docker == nil {
		t.Fatalf("%s: %v. Record it again: docs/internals/TESTING.md says how", file, err)
	}
	facts, err = c.playWithDocker(t, script)
	succeeded(t, err)
	if c.recordings != "" {
		succeeded(t, os.WriteFile(file, []byte(script.Record(facts)), 0o644))
	}
	return facts
}

func (c *comparer) playWithDocker(t *testing.T, script comparison.Script) ([]comparison.Facts, error) {
	u := c.docker.newUser(t, script)
	defer u.removeProject()
	facts := make([]comparison.Facts, len(script.Steps))
	for i, step := range script.Steps {
		r := u.play(script, i)
		err := r.Err
		if err == nil {
			err = Poll(effectPatience, func() (err error) {
				facts[i], err = u.observe(step.Command, r)
				return err
			})
		}
		if err != nil {
			return nil, fmt.Errorf("with Docker, step %d: %w\n%s\n%s", i+1, err, r.Stderr, script)
		}
	}
	return facts, nil
}

// playWithIsonomia stops at the first mismatch. It counts the steps in which each row has allowed a difference.
func (c *comparer) playWithIsonomia(t *testing.T, script comparison.Script, docker []comparison.Facts, patience time.Duration) (map[comparison.Row]int, *mismatch) {
	u := c.ours.newUser(t, script)
	defer u.removeProject()
	judge, allowed := comparison.Judge{Script: script, Docker: docker}, map[comparison.Row]int{}
	for i, step := range script.Steps {
		r := u.play(script, i)
		for typed := step.Command; r.Code != ExitDone; {
			flag, row := judge.Confirmation(r.Stderr)
			if flag == "" || slices.Contains(typed.Flags, flag) {
				break
			}
			typed = typed.With(flag)
			r = u.shell(typed.String())
			allowed[row]++
		}
		if row := judge.Ending(r.Stderr); row != "" {
			return nil, &mismatch{i, step.Command, fmt.Errorf("%w: %s", errAllowedEnding, row), r.Stderr}
		}
		rows, err := u.awaitAgreement(&judge, step.Command, r, patience)
		if err != nil {
			return nil, &mismatch{i, step.Command, err, r.Stdout + r.Stderr}
		}
		for _, row := range slices.Compact(slices.Sorted(slices.Values(rows))) {
			allowed[row]++
		}
	}
	return allowed, nil
}

// awaitAgreement ends the judge's step as soon as the facts agree with Docker's.
func (u *composeUser) awaitAgreement(judge *comparison.Judge, c comparison.Command, r Result, patience time.Duration) (rows []comparison.Row, err error) {
	if r.Err != nil {
		return nil, r.Err
	}
	attempts := 0
	err = Poll(patience, func() error {
		time.Sleep(time.Duration(attempts) * 50 * time.Millisecond) // each attempt runs a program
		attempts++
		facts, err := u.observe(c, r)
		if err != nil {
			return err
		}
		var wrong comparison.Differences
		switch wrong, rows = judge.Compare(facts); {
		case wrong == nil:
			judge.Next(facts)
			return nil
		case wrong[0].Kind == comparison.Exit || wrong[0].Kind == comparison.Printed: // waiting cannot change them
			return giveUp{wrong}
		}
		return wrong
	})
	if final, is := errors.AsType[giveUp](err); is {
		return nil, final.error
	}
	return rows, err
}

// shrink returns a shorter script with the same kind of mismatch, and that mismatch.
func (c *comparer) shrink(t *testing.T, script comparison.Script, m *mismatch) (comparison.Script, *mismatch) {
	c.mu.Lock()
	known := slices.Contains(c.shrunk, m.kind())
	c.shrunk = append(c.shrunk, m.kind())
	c.mu.Unlock()
	if known || c.docker == nil {
		return script, m
	}
	limit, err := time.ParseDuration(os.Getenv(shrinkEnv))
	if err != nil {
		limit = 3 * time.Minute
	}
	began := time.Now()
	script = comparison.Shrink(script, func(smaller comparison.Script) bool {
		if time.Since(began) >= limit {
			return false
		}
		docker, err := c.playWithDocker(t, smaller)
		if err != nil {
			return false
		}
		_, again := c.playWithIsonomia(t, smaller, docker, shrinkingPatience)
		same := again != nil && again.step == len(smaller.Steps)-1 && again.kind() == m.kind()
		if same {
			m = again
		}
		return same
	})
	return script, m
}
