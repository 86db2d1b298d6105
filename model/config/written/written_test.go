package written

import (
	"testing"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

func TestPlainIsTheLibrarysText(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"0", "-0", "1", "-1", "0640", "1.0", "24.10", "0.5", "1e3", "2147483647", "2147483648", "9223372036854775808", "1e30"} {
		number := cty.MustParseNumberVal(text)
		want, err := convert.Convert(number, cty.String)
		if got := plain(number); err != nil || got != want.AsString() {
			t.Errorf("%s: got %q, want %#v (%v)", text, got, want, err)
		}
	}
}

func BenchmarkPlain(b *testing.B) {
	number := cty.MustParseNumberVal("8080")
	b.Run("ours", func(b *testing.B) {
		for b.Loop() {
			plain(number)
		}
	})
	b.Run("library", func(b *testing.B) {
		for b.Loop() {
			_, _ = convert.Convert(number, cty.String)
		}
	})
}
