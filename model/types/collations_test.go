package types

import (
	"strings"
	"testing"
	"unicode"
)

// FuzzCollationUses: no name of an index upsets the attribute, or makes it one that the cluster refuses.
func FuzzCollationUses(f *testing.F) {
	f.Add("a,17:b{}\n,@s/other/postgresql:::")
	f.Fuzz(func(t *testing.T, name string) {
		text := "15:glibc 2.36::ICU 72" + FormatCollationUses(map[string]CollationUse{"s/pg/postgresql": {ICU: ListNames([]string{"a" + name})}})
		attributes := map[string]string{AttrPostgreSQL: text}
		uses, all := CollationUses(attributes), Installations(attributes)
		use := uses["s/pg/postgresql"]
		if len(all) != 1 || all[0].ICU != "ICU 72" || len(uses) != 1 || use.ICU == "" || use.LibC+use.Stale != "" || strings.ContainsAny(text, "{}") || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("%q: %+v, %+v", text, all, uses)
		}
	})
}
