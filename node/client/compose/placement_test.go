package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// site is a cluster without machines. n1 and n2 are in zone a; n3 is in zone b, and is an ARM machine.
type site struct {
	*modeltest.Cluster
	t *testing.T
}

func newSite(t *testing.T) site {
	c := site{modeltest.NewCluster(t, 3), t}
	for _, n := range c.S.Nodes.All() {
		c.Must(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: n.Host, StateMax: state.StateVersion})
	}
	c.Must(state.Upgrade{Version: state.StateVersion})
	for _, n := range []string{"n1", "n2", "n3"} {
		c.announce(n, map[string]string{state.AttrRuntime: "runc", state.AttrNetwork: "yes", state.AttrOS: "linux", state.AttrArch: "amd64", state.AttrZone: "a", state.AttrCores: n[1:]})
	}
	c.announce("n3", map[string]string{state.AttrArch: "arm64", state.AttrZone: "b"})
	return c
}

func (c site) announce(node string, more map[string]string) {
	n, _ := c.S.NodeByName(node)
	all := maps.Clone(n.Attributes)
	maps.Copy(all, more)
	c.Must(state.UpdateNode{ID: n.ID, Attributes: all, Host: n.Host, StateMax: n.StateMax})
}

// deploy commits a Compose file as a system. Its instances are planned.
func (c site) deploy(system, yaml string) (diff.Plan, error) {
	return c.deployWith(system, yaml, plan.DeployOptions{})
}

func (c site) deployWith(system, yaml string, options plan.DeployOptions) (diff.Plan, error) {
	project := load(c.t, yaml, files{"app.conf": "green"})
	return c.commit(system, project.Translate(nil), options)
}

// commit is like deployWith, for a translated project. The secrets are stored unencrypted.
func (c site) commit(system string, m *Model, options plan.DeployOptions) (diff.Plan, error) {
	if m.Diagnostics.HasErrors() {
		return diff.Plan{}, m.Diagnostics
	}
	packages, then := packagesOf(m.Config), c.S
	for _, mounted := range m.Mounts() {
		packages[mounted.PackageKey()] = listed
	}
	var secrets []state.SetSecret
	for _, name := range state.SortedKeys(m.Secrets) {
		if have := c.S.Secrets.At(state.SecretKey(system, name)); string(have.Newest().Box) != m.Secrets[name] {
			version := state.SecretVersion{Number: have.NextNumber(), Box: []byte(m.Secrets[name]), ByDeploy: true, Readers: map[string][]byte{}}
			for id := range c.S.Nodes.All() {
				version.Readers[id] = []byte("key")
			}
			secrets = append(secrets, state.SetSecret{System: system, Name: name, Version: version})
			have.Versions = append(slices.Clone(have.Versions), state.SecretVersion{Number: version.Number}) // as a node plans it
			then = new(*then)
			then.Secrets = then.Secrets.Set(state.SecretKey(system, name), state.Secret{System: system, Name: name, Versions: have.Versions})
		}
	}
	m.Source.Format.Language = state.LanguageCompose
	manifest, diags := plan.Compose{State: then, System: system, Model: m.Config, Packages: packages}.WithOptions(options).Deployment()
	if diags.HasErrors() {
		return diff.Plan{}, diags
	}
	p := diff.Diff(c.S, system, manifest)
	c.Must(p.Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: m.Source, Packages: packages, Secrets: secrets, At: modeltest.Epoch})...)
	return p, nil
}

func packagesOf(m *config.Model) map[string]string {
	packages := map[string]string{}
	for _, s := range m.Services {
		for _, p := range s.Packages {
			packages[config.PackageKey(s.Name, p.System)] = strings.Repeat("a", 64)
		}
	}
	return packages
}

func TestKeysPlace(t *testing.T) {
	t.Parallel()
	const everywhere = "deploy: {mode: global, placement: {constraints: [%s]}}"
	for keys, want := range map[string]string{
		"x-isonomia: {placement: {nodes: [n2]}}":                                                                                    "web@n2",
		"x-isonomia: {placement: {nodes: n3}}":                                                                                      "web@n3",
		"x-isonomia: {placement: {nodes: [n1, n3], instances: 2}}":                                                                  "web@n1 web@n3",
		"x-isonomia: {placement: {nodes: [n9]}}":                                                                                    "refused",
		"x-isonomia: {placement: {constraints: [zone == a, cores >= 2]}}":                                                           "web@n2",
		"x-isonomia: {placement: {nodes: [n1, n2], instances: 2, spread: zone}}":                                                    "refused",
		"x-isonomia: {placement: {nodes: [n2, n3], instances: 2, spread: zone}}":                                                    "web@n2 web@n3",
		"x-isonomia: {placement: {nodes: n1, apart_from: My_DB}}\n  My_DB: {image: db, x-isonomia: {placement: {nodes: n1}}}":       "refused",
		"x-isonomia: {placement: {nodes: [n1, n2], apart_from: My_DB}}\n  My_DB: {image: db, x-isonomia: {placement: {nodes: n1}}}": "my-db@n1 web@n2",
		"ports: ['10.0.0.2:80:80']":                                                                                                 "web@n2",
		"ports: ['192.0.2.1:80:80']":                                                                                                "refused",
		"ports: ['192.0.2.1:80:80']\n" + pinned("n3"):                                                                               "web@n3",
		"platform: linux/arm64/v8":                                                                                                  "web@n3",
		"deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}":                                                              "web@n1 web@n2 web@n3",
		"deploy: {replicas: 2, placement: {constraints: [node.hostname==n2]}}":                                                      "web@n2 web@n2",
		"deploy: {resources: {limits: {cpus: '3'}, reservations: {cpus: '2.5'}}}":                                                   "web@n3",
		fmt.Sprintf(everywhere, "node.role == manager"):                                                                             "web@n1 web@n2 web@n3",
		fmt.Sprintf(everywhere, "node.role == worker"):                                                                              "refused",
		fmt.Sprintf(everywhere, "node.role != wroker"):                                                                              "refused",
		fmt.Sprintf(everywhere, "node.id != 2ivku8v2gvtg4"):                                                                         "refused",
		fmt.Sprintf(everywhere, "Node.Hostname != N2"):                                                                              "web@n1 web@n3",
		fmt.Sprintf(everywhere, `node.hostname != "n2"`):                                                                            "refused",
		"deploy: {replicas: 2, placement: {preferences: [{spread: node.labels.zone}]}}":                                             "refused",
		"deploy: {placement: {constraints: [node.hostname == n2], preferences: [{spread: node.labels.zone}]}}":                      "web@n2",
		"deploy: {replicas: 4, placement: {max_replicas_per_node: 1}}\n    x-isonomia: {placement: {instances: 2}}":                 "refused",
		fmt.Sprintf(everywhere, "node.hostname != n2"):                                                                              "web@n1 web@n3",
		fmt.Sprintf(everywhere, "node.labels.zone == a, node.platform.os == linux"):                                                 "web@n1 web@n2",
		fmt.Sprintf(everywhere, "node.labels.gpu != true, engine.labels.zone != a"):                                                 "web@n3",
		fmt.Sprintf(everywhere, "node.platform.arch == aarch64"):                                                                    "web@n3",
	} {
		c := newSite(t)
		_, err := c.deploy("default", web+"    "+keys)
		if got := cmp.Or(c.Where(), "refused"); got != want {
			t.Errorf("%s: %s, want %s: %v", keys, got, want, err)
		}
	}
}

func TestSecondCopyByDefault(t *testing.T) {
	const project = "services: {web: {image: x, volumes: [data:/data, /own]}}\nvolumes: {data: }\n"
	for _, k := range []struct {
		extension string
		want      bool
	}{
		{"{}", true},
		{"{copies: 1}", false},
		{"{backups: {second_copy: false}}", false},
	} {
		p := load(t, project+"x-isonomia: "+k.extension, nil)
		m := p.Translate(nil)
		if m.Diagnostics.HasErrors() {
			t.Fatal(m.Diagnostics)
		}
		for _, name := range []string{"web", "volume-data"} {
			if got := m.Config.Service(name).State; got.SecondCopy != k.want || got.Freeze != k.want {
				t.Errorf("%+v: %s has %+v", k, name, got)
			}
		}
	}
}

func TestWorkerGetsNothingOfAServiceThatMayNotRunOnIt(t *testing.T) {
	t.Parallel()
	const project = web + `    volumes: [data:/data, /srv/shop:/files]
    deploy: {placement: {constraints: [%s]}}
    x-isonomia: {copies: 2, ingress: [{host: a.test, port: 80}, {host: b.test, files: ./site}, {host: c.test, redirect: "https://a.test"}]}
volumes: {data: }`
	for constraint, want := range map[string]bool{"node.role == manager": false, "node.hostname != n2": true} {
		c := newSite(t)
		for _, n := range []string{"n1", "n2", "n3"} {
			c.announce(n, map[string]string{state.AttrAllows: "/srv"})
		}
		worker := c.S.Nodes.At("id-n3")
		worker.Server = false
		c.S.Nodes = c.S.Nodes.Set(worker.ID, worker)
		if _, err := c.commit("default", load(t, fmt.Sprintf(project, constraint), files{"site/index.html": ""}).Translate(nil), plan.DeployOptions{}); err != nil {
			t.Fatal(err)
		}
		gets := map[string]bool{"the site's files": strings.Contains(c.Where(), "files-site@n3")}
		for _, in := range c.S.Systems.At("default").Ingresses() {
			gets[in.Name()] = worker.Serves("default", in)
		}
		for r := range c.S.SystemRefs("default") {
			if r.Managed {
				gets[r.Service] = plan.TrustIn(config.ParseKnown, c.S).Allows(worker.ID, r.CustodyKey(), plan.HoldCopy)
			}
		}
		if len(gets) != 6 || slices.Contains(slices.Collect(maps.Values(gets)), !want) {
			t.Errorf("with %s, the worker gets %v", constraint, gets)
		}
	}
}
