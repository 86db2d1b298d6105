package hint

import "testing"

func TestForSystem(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"see isonomia logs web":                              "see isonomia logs --system shop web",
		"See isonomia members and isonomia status.":          "See isonomia members and isonomia status --system shop.",
		"(or: isonomia abort, isonomia stop a)":              "(or: isonomia abort --system shop, isonomia stop --system shop a)",
		"isonomia snapshots export db":                       "isonomia snapshots export --system shop db",
		"isonomia status and isonomia logs web --system lab": "isonomia status --system shop and isonomia logs web --system lab",
		"isonomia status --all":                              "isonomia status --all",
		"isonomia runs everywhere":                           "isonomia runs everywhere",
	} {
		if got := ForSystem("shop", text); got != want || ForSystem("lab", got) != got || ForSystem("", text) != text {
			t.Errorf("%q became %q, want %q, and only once", text, got, want)
		}
	}
}
