package ids

import (
	"reflect"
	"strings"
	"testing"
)

const (
	resourcesFile = "rec {\r\n ports = { min = 3000; max = 4000; scope = \"machine\"; }; # of each\r\n /* all */ uids = { min = 2000; max = 2999; };\r\n gids = uids;\r\n}"
	portsFile     = `{ ports = { a = 8001; }; portConfiguration = { globalConfig = { lastPort = 3000; minPort = 3000; maxPort = 4000; servicesToPorts = {}; };
		targetConfigs = { m1 = { lastPort = 8001; minPort = 8000; maxPort = 9000; servicesToPorts = { a = 8001; }; }; }; }; }`
)

var assigned = Assignments{IDs: map[string]map[string]int{"ports": {"a": 3000}}, Last: map[string]int{"uids": 2003}, LastOn: map[string]map[string]int{"m1": {"ports": 3001}}}

func TestRead(t *testing.T) {
	t.Parallel()
	read := func(texts ...string) Resources {
		all := Resources{}
		for _, text := range texts {
			if err := all.Read([]byte(text)); err != nil {
				t.Fatal(err)
			}
		}
		return all
	}
	all := read(resourcesFile, assigned.Nix(), `{"ids": {"ports": {"b": 3001}}}`)
	want := Resource{Private: Range{{3000, 4000}}, Nodes: map[string]Range{}, Assigned: map[string]int{"a": 3000, "b": 3001}, LastOn: map[string]int{"m1": 3001}}
	if !reflect.DeepEqual(*all["ports"], want) || all["uids"].Last != 2003 || all["gids"].Shared.String() != "2000-2999" {
		t.Errorf("%+v %+v %+v", all["ports"], all["uids"], all["gids"])
	}
	want = Resource{Shared: Range{{3000, 4000}}, Last: 3000, Nodes: map[string]Range{"m1": {{8000, 9000}}}, Assigned: map[string]int{"a": 8001}, LastOn: map[string]int{"m1": 8001}}
	if got := *read(portsFile)["ports"]; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	for text, said := range map[string]string{"{\n ids = import ./x.nix;\n}": "line 2", "": "line 1", "[1]": "not a Disnix file of ids", "{ ports = { min = 9; max = 1; }; }": "needs a min of at least 1",
		strings.Repeat("{ a = ", 100_000): "line 1"} {
		if err := (Resources{}).Read([]byte(text)); err == nil || !strings.Contains(err.Error(), said) {
			t.Errorf("%.40q: %v", text, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{resourcesFile, portsFile, assigned.Nix()} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(_ *testing.T, text []byte) { _ = Resources{}.Read(text) })
}
