package written_test

import (
	"strings"
	"testing"

	"github.com/zclconf/go-cty/cty"
	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/config/written"
)

func TestProtectedCharactersSurviveHCL(t *testing.T) {
	t.Parallel()
	// Separate accents, the ohm sign, a Devanagari letter with a dot, Korean letters, and text that looks like a placeholder.
	tricky := rapid.SampledFrom([]string{"e", "é", "\u0301", "\u0323", "\u2126", "\u095b", "\u1112", "\u1161", "\u11ab", "@", "{U+0301}", strings.Repeat("\u0301", 31)})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOf(rapid.OneOf(tricky, tricky, rapid.String())).Draw(t, "parts"), "")
		if got := written.RestoreCharacters(cty.StringVal(written.ProtectCharacters(text)).AsString()); got != text {
			t.Fatalf("%+q became %+q", text, got)
		}
	})
	if text := "café हिन्दी 한글 @{secret.word}"; written.ProtectCharacters(text) != text {
		t.Errorf("composed text became %q", written.ProtectCharacters(text))
	}
}
