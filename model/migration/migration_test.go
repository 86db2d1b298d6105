package migration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func read(t *testing.T, files ...string) (all []Migration) {
	t.Helper()
	for i, text := range files {
		m, err := Read(fmt.Sprintf("%04d.sql", i+1), []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

func TestRead(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Migration{
		"CREATE TABLE a (b int);":                                  {},
		"-- adds b\n\n--compatible=true\nALTER TABLE a ADD b int;": {Compatible: true},
		"-- compatible = true\n-- transaction = false\n":           {Compatible: true, Alone: true},
		"SELECT 1;\n-- compatible = true\n":                        {},
		"-- a = b\n-- compatible\n":                                {},
	} {
		if m := read(t, text)[0]; m.Compatible != want.Compatible || m.Alone != want.Alone {
			t.Errorf("%q: %+v", text, m)
		}
	}
	if _, err := Read("1.sql", []byte("\n-- compatible = yes\n")); err == nil || !strings.HasPrefix(err.Error(), "1.sql:2: ") {
		t.Errorf("a value that is neither: %v", err)
	}
}

func TestBetween(t *testing.T) {
	t.Parallel()
	const first, can, cannot = "CREATE TABLE a (b int);", "-- compatible = true\nALTER TABLE a ADD c int;", "ALTER TABLE a DROP b;"
	schema := func(files ...string) state.Schema { return Schema(read(t, files...)) }
	for _, c := range []struct {
		name        string
		now, wanted state.Schema
		step        Step
	}{
		{"none at all", schema(), schema(), None},
		{"the same", schema(first, can), schema(first, can), None},
		{"the first ones", schema(), schema(first), Forward},
		{"one more", schema(first), schema(first, cannot), Forward},
		{"back over one that is compatible", schema(first, can), schema(first), None},
		{"back over two, of which one is not", schema(first, cannot, can), schema(first), Back},
		{"back over the last only", schema(first, cannot, can), schema(first, cannot), None},
		{"back to none", schema(first), schema(), Back},
		{"back to none, compatible", schema(can), schema(), None},
		{"another history", schema(first, can), schema(first, cannot), Forward}, // the database itself tells what is wrong with it
	} {
		if step := Between(c.now, c.wanted); step != c.step {
			t.Errorf("%s: %q, not %q", c.name, step, c.step)
		}
	}
}

func TestPending(t *testing.T) {
	t.Parallel()
	all := read(t, "one", "two", "three")
	done := func(m Migration) Done { return Done{m.Name, m.Digest, m.Compatible, true, ""} }
	folder := Folder{layout: PlainLayout}
	for _, m := range all {
		folder.files = append(folder.files, File{Migration: m})
	}
	todo, err := folder.Pending([]Done{done(all[0]), done(all[2])})
	if err != nil || len(todo) != 1 || todo[0].Migration != all[1] {
		t.Errorf("one was left out: %v, %v", todo, err)
	}
	changed, interrupted := done(all[0]), done(all[1])
	changed.Digest, interrupted.Finished = "another", false
	for want, d := range map[string]Done{
		"changed since":       changed,
		"interrupted":         interrupted,
		"does not contain it": {"0009.sql", "x", false, true, ""},
		"":                    {"0009.sql", "x", true, true, ""},
	} {
		if _, err := folder.Pending([]Done{d}); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, not %q", d, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("-- compatible = true\nSELECT 1;"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if m, err := Read("a.sql", text); err == nil && m.Digest == "" {
			t.Fatal("no digest")
		}
	})
}
