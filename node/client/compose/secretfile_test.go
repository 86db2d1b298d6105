package compose

import (
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const secretFile = "\ufeff# keys\r\nexport A = one two # why\r\nB='pa$word #1'\nC=\"x\\ny\nz\"\nD=${A}!\nE=\nF=YQ=="

func TestParseSecrets(t *testing.T) {
	t.Parallel()
	got, err := ParseSecrets([]byte(secretFile))
	if want := map[string]string{"A": "one two", "B": "pa$word #1", "C": "x\ny\nz", "D": "one two!", "E": "", "F": "YQ=="}; !maps.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	for line, want := range map[string]string{
		"B=pa$sesame": "line 2 uses", "B=$PATH": "line 2 uses", "sesame": "line 2 uses", "B='sesame": "cannot be read", "B=${sesame": "cannot be read",
		"sesame+1=": "line 2 cannot", "1sesame=x": "line 2: the name", "B=" + strings.Repeat("sesame", 6000): "at most", strings.Repeat("A=$A$A\n", 99): "expand",
	} {
		if _, err := ParseSecrets([]byte("A=1\n" + line)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%.20q: %v, want %s", line, err, want)
		}
	}
}

func FuzzParseSecrets(f *testing.F) {
	f.Add([]byte(secretFile))
	f.Fuzz(func(t *testing.T, text []byte) {
		env, _ := ParseSecrets(text)
		for name := range env {
			if !state.ValidSecret(name) {
				t.Errorf("accepted the name %q", name)
			}
		}
	})
}
