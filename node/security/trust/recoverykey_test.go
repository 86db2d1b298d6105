package trust

import (
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestRecoveryKeyAsSaved(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	testkit.Check(t, err)
	for form, raw := range testkit.AsSaved("# a comment\n  " + key.String() + " \n") {
		if got, err := parseRecoveryKey(string(raw)); err != nil || fmt.Sprint(got[0]) != key.String() {
			t.Errorf("%s: %v", form, err)
		}
	}
}

func TestErrorsDoNotQuoteARecoveryKey(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	testkit.Check(t, err)
	_, err = ParseRecoveryKey("# from a mail\n> " + key.String())
	if text := fmt.Sprint(err); !strings.Contains(text, fmt.Sprintf("line 2: expected a line of %d", len(key.String()))) || strings.Contains(text, key.String()[20:]) {
		t.Error(err)
	}
}
