package postgresql

import "testing"

const (
	fruit       = "CREATE TABLE fruit AS SELECT unnest(ARRAY['apple', 'Banana', 'Äpfel']) AS name;"
	sortedFruit = "SELECT string_agg(name, ' ' ORDER BY name) FROM fruit;"

	byCodePoint, inGerman, inSwedish = "Banana apple Äpfel\n", "Äpfel apple Banana\n", "apple Banana Äpfel\n"
)

func sortsByItsLocale(t *testing.T, c *cluster) {
	for locale, want := range map[string]string{"sv-SE": inSwedish, "C": byCodePoint} {
		in := c.instance(t, "sorted "+locale)
		in.Package, in.Settings["locale"] = "", locale
		succeed(t, New(t.TempDir()).Start(t.Context(), in))
		if got, err := c.sql(t.Context(), in, fruit+sortedFruit); got != want {
			t.Errorf("%s: %q, want %q: %v", locale, got, want, err)
		}
	}
}
