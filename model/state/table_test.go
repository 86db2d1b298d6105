package state

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// TestTable holds tables against maps: every earlier table stays as it was, and a loop does not see what is changed during it.
func TestTable(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 2))
	table, want := Table[int]{}, map[string]int{}
	change := func() {
		if key, v := fmt.Sprint(rnd.IntN(900)), rnd.IntN(3); v == 0 {
			table = table.Delete(key)
			delete(want, key)
		} else {
			table, want[key] = table.Set(key, v), v
		}
	}
	earlier := map[Table[int]]map[string]int{}
	for round := range 200 {
		if frozen(thawed(table).Delete("absent")) != frozen(table) {
			t.Fatal("a table that was not changed is another one")
		}
		if round%2 == 0 {
			table = thawed(table)
		}
		for range 20 {
			change()
		}
		prefix := fmt.Sprint(rnd.IntN(12))
		before := slices.DeleteFunc(SortedKeys(want), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		var seen []string
		for key := range table.Prefix(prefix) {
			seen = append(seen, key)
			change()
		}
		if !slices.Equal(seen, before) {
			t.Fatalf("a loop saw %q, want %q", seen, before)
		}
		table = frozen(table)
		earlier[table] = maps.Clone(want)
	}
	for table, want := range earlier {
		if got := maps.Collect(table.All()); !maps.Equal(got, want) || table.Len() != len(want) {
			t.Fatalf("an earlier table has %v, want %v", got, want)
		}
	}
}
