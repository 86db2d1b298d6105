package statetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// Random is a kind of database that is made at random, dumped and restored.
type Random struct {
	// Begin returns a new instance, started and empty.
	Begin func() (activate.Stateful, activate.Instance)
	// Make returns a random statement; Run runs statements. Some fail because they do not fit the schema, which is expected.
	Make func(m *Maker) string
	Run  func(statements []string)
	// Said returns the database as the server's own dump program prints it.
	Said func() string
	// Quote quotes an identifier. Names are identifiers to use, both ordinary and hostile ones.
	Quote func(string) string
	Names []string
}

// AtRandom dumps and restores random databases, and compares the result of Said before and after. It prints the seed of each.
func AtRandom(t *testing.T, r Random) { Seeds(t, func(seed uint64) { r.one(t, seed) }) }

// Seeds calls try with one seed. With ISONOMIA_SOAK it tries successive seeds for three minutes or ISONOMIA_SOAK_FOR. The
// first seed is $ISONOMIA_SEED if that is set.
func Seeds(t *testing.T, try func(seed uint64)) {
	t.Helper()
	for seed, end := firstSeed(t), soakUntil(t); ; seed++ {
		try(seed)
		if t.Failed() || !time.Now().Before(end) {
			return
		}
	}
}

func (r Random) one(t *testing.T, seed uint64) {
	m, in := r.Begin()
	mk := r.maker(seed)
	r.Run(mk.statements())
	before := r.Said()
	t.Logf("seed %d: %d tables, %d bytes", seed, strings.Count(before, "CREATE TABLE"), len(before))
	fail := func(what string, err error) {
		t.Errorf("ISONOMIA_SEED=%d: %s: %v", seed, what, err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		fail("dump", err)
		return
	}
	if r.Run(mk.statements()); r.Said() == before {
		fail("change it after the dump", errors.New("the server's programs say the same"))
	}
	if err := restore(t, m, in, p); err != nil {
		fail("restore", err)
	} else if after := r.Said(); after != before {
		fail("it differs", difference(before, after))
	}
	if err := errors.Join(m.Stop(t.Context(), in), m.Delete(t.Context(), in)); err != nil {
		fail("delete", err)
	}
}

func restore(t *testing.T, m activate.Stateful, in activate.Instance, p activate.Payload) error {
	return errors.Join(m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p), m.Start(t.Context(), in))
}

// difference names the first line in which two texts differ.
func difference(before, after string) error {
	a, b := strings.Split(before+"\n(the end)", "\n"), strings.Split(after+"\n(the end)", "\n")
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Errorf("line %d was\n%.300s\nand is\n%.300s", i+1, a[i], b[i])
		}
	}
	return nil
}

// Maker makes statements at random.
type Maker struct {
	*rand.Rand
	of     Random
	tables []string
	n      int
}

func (r Random) maker(seed uint64) *Maker { return &Maker{Rand: rand.New(rand.NewPCG(seed, 1)), of: r} }

// statements returns enough statements for a small database.
func (m *Maker) statements() []string {
	all := make([]string, 60)
	for i := range all {
		all[i] = m.of.Make(m)
	}
	return all
}

// Pick returns one of several.
func Pick[T any](m *Maker, of ...T) T { return of[m.IntN(len(of))] }

// Name returns a new name, quoted.
func (m *Maker) Name() string {
	m.n++
	return m.of.Quote(fmt.Sprintf("%s %d", Pick(m, m.of.Names...), m.n))
}

// Table returns the name of a table that was made, if there is one.
func (m *Maker) Table() string {
	if len(m.tables) == 0 {
		return "nowhere"
	}
	return Pick(m, m.tables...)
}

// Rows returns statements that fill a new table. Its columns are of such kinds: a type, then values of it.
func (m *Maker) Rows(table string, kinds [][]string) string {
	var b strings.Builder
	for range m.IntN(6) {
		var values []string
		for _, k := range kinds {
			values = append(values, Pick(m, append(slices.Clone(k[1:]), "NULL")...))
		}
		fmt.Fprintf(&b, "INSERT INTO %s VALUES (%s);\n", table, strings.Join(values, ", "))
	}
	m.tables = append(m.tables, table)
	return b.String()
}

// firstSeed is $ISONOMIA_SEED, else another number each time.
func firstSeed(t *testing.T) uint64 {
	t.Helper()
	s := os.Getenv("ISONOMIA_SEED")
	if s == "" {
		return uint64(time.Now().UnixNano())
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// soakUntil returns when a loop of the soak ends; zero outside the soak.
func soakUntil(t *testing.T) time.Time {
	if !soak.On() {
		return time.Time{}
	}
	return time.Now().Add(soak.Length(t, 0, 5*time.Second, 3*time.Minute))
}
