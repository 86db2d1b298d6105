package cli

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node"
)

func TestUnitArgumentsKeepTheirValues(t *testing.T) {
	t.Parallel()
	parse := func(args []string) (*agentFlags, []string) {
		f, cmd := &agentFlags{}, &cobra.Command{}
		f.register(cmd)
		if err := cmd.ParseFlags(args); err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		return f, f.systemdUnitArguments(cmd.Flags())
	}
	for _, typed := range [][]string{
		{"--attribute=rack=[a]"}, {"--attribute=disks=a,b"}, {`--attribute="size=19""",b=c`}, {`--attribute="q=a=b,c"`, "--attribute=e="},
		{`--allow-path="/a,b",/c[1]`}, {"--join=[::1]:1", "--join=b:2"}, {"--back-within=0", "--allow-root=false", "--name="},
	} {
		want, args := parse(typed)
		if got, _ := parse(args); !reflect.DeepEqual(got, want) {
			t.Errorf("%q became %q", typed, args)
		}
	}
}

func TestUnitSaysWhatItsFirstStartDoes(t *testing.T) {
	t.Parallel()
	token := mesh.NewToken(strings.Repeat("ab", 16)).String()
	for _, tc := range []struct {
		args, says string
		code       int
		prepared   bool
	}{
		{"--print-unit --bootstrap --cert-life 1h", "creates a new cluster", 0, true},
		{"--print-unit --join h:1 --token " + token, "joins the cluster of h:1", 0, true},
		{"--print-unit --attribute a={} --join h:1 --token " + token, "would be refused by any cluster", 0, false},
		{"--print-unit", "belongs to no cluster", 0, false},
		{"--print-unit --rejoin", "belongs to no cluster", 0, false},
		{"--print-unit --join h:1", "needs a token", 0, false},
		{"--print-unit --bootstrap --name N_1", "node name", 2, false},
		{"--prepare --join h:1 --token junk", "the token for --join", 1, false},
		{"--prepare --bootstrap --name n1", "does not keep --name", 2, false},
	} {
		dir := t.TempDir()
		got := invoke(t, nil, append([]string{"agent", "--data", dir}, strings.Fields(tc.args)...))
		got.want(t, tc.code)
		wantContains(t, oneLine(got.err), tc.says)
		if node.IsPrepared(dir) != tc.prepared || strings.Contains(got.out+got.err, token) || strings.Contains(got.out, "bootstrap") {
			t.Errorf("%s: prepared %v\n%s%s", tc.args, node.IsPrepared(dir), got.out, got.err)
		}
	}
}

func TestUnitHasAbsolutePaths(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"a.hcl": "https = \":1\"\nhttps_cert = \"c.pem\"\nhttps_key = \"k.pem\"\n"})
	here, err := os.Getwd()
	testkit.Check(t, err)
	relative, _ := filepath.Rel(here, dir)
	got := invoke(t, nil, []string{"agent", "--print-unit", "--data", relative, "--config", relative + "/a.hcl"})
	wantContains(t, got.out, "--data "+dir, "--config="+dir, "--https-cert="+here+"/c.pem", "--https-key="+here+"/k.pem")
}
