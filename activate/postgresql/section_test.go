package postgresql

import (
	"slices"
	"strings"
	"testing"
)

func TestASectionIsSuitedAndTrimmedInPiecesOfAnySize(t *testing.T) {
	for _, rows := range []string{"", strings.Repeat("row\n", 200) + timeoutLine + complete + strings.Repeat("row\n", 100)} {
		for _, piece := range []int{1, 100, 1 << 16} {
			pass := func(text string) (string, error) {
				var out strings.Builder
				w := &sectionWriter{w: &out}
				for b := range slices.Chunk([]byte(text), piece) {
					_, err := w.Write(b)
					succeed(t, err)
				}
				err := w.end("data")
				return out.String(), err
			}
			if got, err := pass("--" + timeoutLine + rows + complete + "\n\\unrestrict key\n"); err != nil || got != "--\n--  transaction_timeout = 0;\n"+rows+complete {
				t.Errorf("in pieces of %d: %q, %v", piece, got, err)
			}
			if _, err := pass("--" + timeoutLine + rows); err == nil {
				t.Errorf("in pieces of %d: a section that was cut off passes", piece)
			}
		}
	}
}
