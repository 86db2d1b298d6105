package wording

import (
	"strings"
	"testing"
)

func TestPlain(t *testing.T) {
	for _, c := range []struct{ stored, want string }{
		{"its state is on n2; node n2 is drained", "the service's data is on n2; node n2 is drained"},
		{"node n1 is down: nothing heard for 3.5 s", "node n1 is down: no answer for 3.5 s"},
		{"its state is on n1; its state is on n2; its state is on n3", "the service's data is on n1; the service's data is on n2; the service's data is on n3"},
		{"db on n1: run isonomia-work: exit status 1: migration $1.sql: syntax error", "db on n1: migration $1.sql: syntax error"},
		{"its state goes on from snapshot 3, of 2026-12-31T20:44:30Z: what was written after that is on n1 only, which is down",
			"the service continues from snapshot 3, taken at 2026-12-31T20:44:30Z: newer data is only on n1, which is down"},
	} {
		if got := Plain(c.stored); got != c.want {
			t.Errorf("%q is shown as %q, want %q", c.stored, got, c.want)
		}
	}
}

func TestWordsWithinASentenceStay(t *testing.T) {
	for _, text := range []string{"it has a state machine now", "try generation 3 again", `last output: "saving its state"`} {
		if got := Plain(text); got != text {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
}

// A text may pass through several nodes and the command line, so what is shown must not be reworded again.
func TestNoPhraseHidesAnother(t *testing.T) {
	for _, p := range phraseRewordings {
		stored := p.stored
		for _, w := range []string{"one", "two", "three", "four"} {
			stored = strings.Replace(stored, "%s", w, 1)
		}
		want := strings.NewReplacer("$1", "one", "$2", "two", "$3", "three", "$4", "four").Replace(p.shown)
		if got := Plain(stored); got != want || Plain(got) != want {
			t.Errorf("%q is shown as %q and then %q, want %q", stored, got, Plain(got), want)
		}
	}
}
