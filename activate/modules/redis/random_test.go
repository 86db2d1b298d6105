package redis

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// statement makes a key. Redis encodes it by the number and the sizes of its members.
func statement(m *statetest.Maker) string {
	key, value := m.Name(), statetest.Pick(m, "%d", "-%d", `"\x00\xff\r\n%d"`, "é%d", strings.Repeat("long", 30)+"%d")
	members := func(before string) (all string) {
		for i := range statetest.Pick(m, 1, 5, 600) {
			all += before + " " + fmt.Sprintf(value, i)
		}
		return all
	}
	text := statetest.Pick(m, `SET KEY ""`, "INCRBYFLOAT KEY 0.1", "SETRANGE KEY 3000000 x", "GEOADD KEY 13.361389 38.115556 a", "RPUSH KEY"+members(""), "SADD KEY"+members(""), "PFADD KEY"+members(""),
		"HSET KEY a"+members(" "+fmt.Sprintf(value, 1))+" last", "ZADD KEY"+members(statetest.Pick(m, " -inf", " 0.1", " 1e308")),
		"XADD KEY 1 a b\nXADD KEY 2 c d\nXGROUP CREATE KEY g 0\nXREADGROUP GROUP g ann COUNT 1 STREAMS KEY >\nXDEL KEY 2",
		`FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function() return 1 end)"`)
	return strings.ReplaceAll(text+statetest.Pick(m, "", "", "\nEXPIRE KEY 999999", "\nMOVE KEY 15"), "KEY", key)
}

// questions ask for a digest of all values, and for what is not in that.
const questions = `DEBUG DIGEST
FUNCTION LIST WITHCODE
EVAL "local all = redis.call('keys', '*') table.sort(all) for i, k in ipairs(all) do all[i] = {k, redis.call('pexpiretime', k), redis.pcall('xinfo', 'groups', k)[1]} end return all" 0
`

//soak:random
func TestAtRandom(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.in.Package = t.TempDir()
	ask := func(commands string) string {
		out, _ := r.cli(t.Context(), commands) // what does not fit fails
		return out
	}
	statetest.AtRandom(t, statetest.Random{Make: statement, Names: []string{"plain", "日本", `\x00\xff`, `new\nline`, `a\"quote`, "{tag}*"},
		Quote: func(name string) string { return `"` + name + `"` },
		Begin: func() (activate.Stateful, activate.Instance) {
			r.in.Attempt++
			conf := "enable-debug-command yes\nappendonly " + []string{"yes", "no"}[r.in.Attempt%2]
			if err := os.WriteFile(filepath.Join(r.in.Package, "a.conf"), []byte(conf), 0o644); err != nil {
				t.Fatal(err)
			}
			if err := r.Start(t.Context(), r.in); err != nil {
				t.Fatal(err)
			}
			return r.Module, r.in
		},
		Run:  func(statements []string) { ask(strings.Join(statements, "\n") + "\n") },
		Said: func() string { return ask(questions) }})
}
