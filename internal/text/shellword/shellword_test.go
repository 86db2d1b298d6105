package shellword

import (
	"os/exec"
	"testing"
)

func TestAShellReadsTheTextBack(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "a=b,c", "a b", "it's", `a$HOME"\b`, "a\nb", "*", "~", "a;b", "é"} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '[%s]' "+Quote(text)+" end").Output()
		if err != nil || string(out) != "["+text+"][end]" {
			t.Errorf("%q became %q: %v", text, out, err)
		}
	}
}
