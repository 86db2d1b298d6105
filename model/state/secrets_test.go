package state

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestFillSecrets(t *testing.T) {
	t.Parallel()
	const value = "a\"b\\c@{secret.other<}"
	values := map[string][]byte{"db": []byte(value + "\n"), "other": []byte("x")}
	if got := FillSecrets("u:"+SecretPlaceholder("db")+"@host "+SecretPlaceholder("unknown"), values); got != "u:"+value+"@host "+SecretPlaceholder("unknown") {
		t.Errorf("in a text: %q", got)
	}
	address := URLText("é /" + SecretPlaceholder("db"))
	if names := SecretsIn(address); !slices.Equal(names, []string{"db"}) {
		t.Errorf("in an URL: %v", names)
	}
	if plain, err := url.PathUnescape(FillSecrets(address, values)); err != nil || plain != "é /"+value {
		t.Errorf("in an URL: %q, %v", plain, err)
	}
	encoded, _ := json.Marshal(map[string]string{"pw": "<" + SecretPlaceholder("db") + ">"})
	if names := SecretsIn(string(encoded)); !slices.Equal(names, []string{"db"}) {
		t.Fatalf("in JSON: %v", names)
	}
	var got map[string]string
	if err := json.Unmarshal([]byte(FillSecrets(string(encoded), values)), &got); err != nil || got["pw"] != "<"+value+">" {
		t.Errorf("in JSON: %q, %v", got["pw"], err)
	}
}

func FuzzSecretsIn(f *testing.F) {
	f.Add("a@{secret.db<}b@{secret.x\\u003c}@{secret.")
	f.Fuzz(func(t *testing.T, text string) {
		for _, name := range SecretsIn(text) {
			if !strings.Contains(text, secretMark+name) || !ValidSecret(name) && !IsMadeSecret(name) {
				t.Errorf("%q is not in %q", name, text)
			}
		}
	})
}

// Each user of a database has a password that the database's node reads too. The one counts of whoever started last.
func TestLogins(t *testing.T) {
	t.Parallel()
	for name, made := range map[string]bool{"db.password": true, "db.web.password": true, "db.web": false, ".web.password": false, "a.b.c.password": false, "db..password": false} {
		if IsMadeSecret(name) != made {
			t.Errorf("%s is made: %v", name, !made)
		}
	}
	s := &State{Version: secondRelease, Cluster: Cluster{ID: "c"}}
	s.Nodes = s.Nodes.Set("n1", Node{ID: "n1"}).Set("n2", Node{ID: "n2"})
	run := func(key, service string, version uint64, phase Phase, obsolete bool) {
		r := Instance{InstanceSpec: InstanceSpec{Key: key, System: "shop", Service: service, Node: key[:2]}, Phase: phase, Obsolete: obsolete}
		if version > 0 {
			r.Spec.Secrets = map[string]uint64{LoginSecret("db", service): version, "other": 7}
		}
		s.Instances = s.Instances.Set(r.Key, r)
		Reindex(s)
	}
	counts := func(what string, want map[string]uint64) {
		t.Helper()
		if got := LoginsTo(s, "shop", "db"); !maps.Equal(got, want) {
			t.Errorf("%s: %v, not %v", what, got, want)
		}
	}
	run("n1/db", "db", 0, Active, false)
	run("n2/web", "web", 1, Active, false)
	run("n2/new", "new", 1, Planned, false)
	counts("one runs", map[string]uint64{"db.web.password": 1, "db.new.password": 1})
	run("n2/web", "web", 1, Active, true)
	run("n2/web2", "web", 2, Prepared, false)
	counts("it is about to be replaced", map[string]uint64{"db.web.password": 1, "db.new.password": 1})
	run("n2/web2", "web", 2, Starting, false)
	run("n2/new", "new", 1, Stopped, true)
	counts("it is replaced, and the other is gone", map[string]uint64{"db.web.password": 2})
	readers := map[string]bool{}
	for _, seal := range UnsealedSecrets(s) {
		if seal.Name == "db.web.password" {
			readers[seal.Node] = true
		}
	}
	if !readers["n1"] || !readers["n2"] {
		t.Errorf("it is to be read on %v", readers)
	}
}

// Former values are kept while something runs with them. What a node could read once is known for as long as the value counts.
func TestSecretVersions(t *testing.T) {
	t.Parallel()
	s := &State{Version: secondRelease, Cluster: Cluster{ID: "c"}}
	s.Nodes = s.Nodes.Set("n1", Node{ID: "n1", Name: "n1"}).Set("m", Node{ID: "m", Name: "m", Server: true})
	apply := func(c Command) Result {
		next, res := Apply(s, s.Index+1, []Command{c})
		s = next
		return res[0]
	}
	set := func(number uint64) Result {
		return apply(SetSecret{System: "shop", Name: "db", Version: SecretVersion{Number: number, Box: []byte{byte(number)}}})
	}
	run := func(number uint64) {
		r := Instance{InstanceSpec: InstanceSpec{Key: "n1/a", System: "shop", Service: "web", Node: "n1", Spec: Spec{Secrets: map[string]uint64{"db": number}}}, Phase: Active}
		s.Instances = s.Instances.Set(r.Key, r)
		Reindex(s)
	}
	kept := func() (numbers []uint64) {
		for _, v := range s.Secrets.At("shop/db").Versions {
			if v.Box != nil {
				numbers = append(numbers, v.Number)
			}
		}
		return numbers
	}
	if r := set(1); r.Code != OK {
		t.Fatal(r)
	}
	run(1)
	if missing := UnsealedSecrets(s); len(missing) != 1 || missing[0].Node != "n1" || !AwaitsSecrets(s, s.Instances.At("n1/a").InstanceSpec) {
		t.Fatalf("unsealed: %+v", missing)
	}
	apply(SealSecrets{Seals: []SecretSeal{{System: "shop", Name: "db", Number: 1, Node: "n1", Key: []byte("k")}}})
	if len(UnsealedSecrets(s)) > 0 || !slices.Equal(SecretsKnownTo(s, "n1"), []string{"shop/db"}) {
		t.Errorf("sealed: %+v, known %v", UnsealedSecrets(s), SecretsKnownTo(s, "n1"))
	}
	for n := uint64(2); n <= 4; n++ {
		if r := set(n); r.Code != OK {
			t.Fatal(r)
		}
	}
	if got := kept(); !slices.Equal(got, []uint64{1, 3, 4}) {
		t.Errorf("kept while the first one is used: %v", got)
	}
	if len(SecretsKnownTo(s, "n1")) > 0 || len(SecretsKnownTo(s, "m")) != 1 {
		t.Errorf("known of the new value: to n1 %v, to a manager %v", SecretsKnownTo(s, "n1"), SecretsKnownTo(s, "m"))
	}
	if r := set(4); r.Code != OK {
		t.Errorf("told twice: %+v", r)
	}
	if r := set(6); r.Code != ErrStale {
		t.Errorf("one was left out: %+v", r)
	}
	if r := apply(RemoveSecret{System: "shop", Name: "db"}); r.Code != ErrConflict {
		t.Errorf("removed while it is used: %+v", r)
	}
	run(4)
	set(5)
	if got := kept(); !slices.Equal(got, []uint64{4, 5}) {
		t.Errorf("kept: %v", got)
	}
	apply(SealSecrets{Seals: []SecretSeal{{System: "shop", Name: "db", Number: 5, Node: "n1", Key: []byte("k")}}})
	apply(RemoveNode{ID: "n1"})
	if r := s.Secrets.At("shop/db").Newest().Readers; len(r) > 0 {
		t.Errorf("a removed node has keys: %v", r)
	}
}
