package main

import (
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// A set of packages is written as paths with spaces between them. "a/..." is a and all below it.
type set string

func (s set) has(name string) bool {
	return slices.ContainsFunc(strings.Fields(string(s)), func(pattern string) bool {
		top, below := strings.CutSuffix(pattern, "/...")
		return name == top || below && strings.HasPrefix(name, top+"/")
	})
}

// Each ends with a space, so that + joins them.
const (
	decisions   set = "model/... "
	nouns       set = "model/state model/budget model/types model/rights model/image model/migration model/ospackage model/storepath "
	pureText    set = "internal/text/screen internal/text/shellword internal/text/suggest "
	containers  set = "activate/image/... activate/filecopy "
	networking  set = "activate/net/routing activate/net/hosts activate/net/handoff activate/net/floating activate/net/accesslog "
	proxy       set = "node/net/proxy node/net/forward node/net/ingress node/net/resolver "
	testSupport set = "internal/testkit/... internal/compat activate/mirror/syncer/syncertest snapshotstore/backup/remote/remotetest activate/modules/statetest model/modeltest snapshotstore/treetest testcluster/... "
)

// folders lists the top-level folders from the lowest to the highest. A package imports nothing from a higher folder than its own.
var folders = []string{"internal", "model", "mesh", "raftfsm", "snapshotstore", "activate", "node", "cli", "testcluster", "."}

// groups says what a package may import beside its own group and internal. A package is in the first group that has it.
// TestModelIsPure keeps all but pureText from model.
var groups = []struct{ members, imports set }{
	{"testcluster/...", "node/api"}, // it sees what a user sees
	{testSupport, decisions + "activate activate/mirror/... activate/modules/dumps snapshotstore/..."},
	{"internal/...", ""},
	{"mesh/...", ""},
	{"model/state", ""}, // Apply reads no table that differs between releases
	{decisions, ""},
	{"raftfsm/...", "model/state"},
	{"snapshotstore/...", ""},
	{networking, decisions},
	{"activate/...", nouns + "snapshotstore/tree"},
	{"node/api/message/...", "node/api model/state model/config/diagnostic"},
	{"node/api/...", ""},
	{proxy, networking + "activate/mirror/... model/state model/budget mesh"}, // it works without agent and log
	{"node/client/...", decisions + containers + "mesh snapshotstore/tree snapshotstore/upload node/api/... node/locate"},
	{"node/...", decisions + "activate/... mesh raftfsm/... snapshotstore/..."},
	{"cli/...", decisions + containers + "activate/mirror/... mesh snapshotstore/tree snapshotstore/upload snapshotstore/backup/remote node node/api/... node/build " +
		"node/client/... node/dashboard node/locate node/monitor/doctor node/monitor/graph node/permissions node/security/trust node/web"},
	{".", "cli"},
}

// confined are packages that only some may import, whatever their group allows. A user is a package or a file.
var confined = []struct{ packages, users set }{
	{testSupport, testSupport},
	{"activate/modules/postgresql activate/modules/mysql activate/modules/redis activate/modules/sqlite activate/modules/git activate/modules/subversion " +
		"activate/modules/fileset activate/modules/systemd activate/modules/pgserver", "node/agent/modules.go"}, // all others use the contracts of activate
	{"activate/modules/pgserver/pglocal", "activate/modules/pgserver activate/modules/postgresql"},
	{"snapshotstore/backup/...", "snapshotstore/backup/... node/data/... cli/remotelogin"},
	{"node/agent", "node node/change node/facts node/server node/view node/data/gc node/data/snapshotter node/data/backuptask node/monitor/observe"},
	{"node/server", "node"},
	{"node/client/...", "node/client/... cli/..."},
}

// libraries says who may use each module of others. All but model may use golang.org/x, and testSupport any.
var libraries = []struct{ packages, users set }{
	{"golang.org/x/net/...", "model/config model/certs"},
	{"golang.org/x/text/unicode/norm", "model/config/written cli/scaffold"},
	{"github.com/tidwall/btree", "model/state"},
	{"github.com/hashicorp/hcl/... github.com/zclconf/go-cty/...", "model/config/... model/plan model/plan/inventory node/client/compose"},
	{"github.com/hashicorp/raft github.com/hashicorp/raft-boltdb/... github.com/hashicorp/go-hclog go.etcd.io/bbolt/...", "raftfsm/..."},
	{"github.com/hashicorp/serf/... github.com/hashicorp/memberlist github.com/hashicorp/go-msgpack/...", "mesh/..."},
	{"github.com/quic-go/quic-go/...", "mesh node/net/ingress"},
	{"github.com/fxamacker/cbor/...", "mesh raftfsm/... node/... snapshotstore/backup/... activate/image/..."},
	{"github.com/klauspost/compress/... github.com/zeebo/blake3", "snapshotstore/... cli/... node/client/... node/server node/net/ingress"},
	{"filippo.io/age/...", "snapshotstore/backup/repository node/security/trust"},
	{"github.com/minio/minio-go/... github.com/pkg/sftp", "snapshotstore/backup/remote"},
	{"github.com/cilium/ebpf/... github.com/vishvananda/netlink/...", "activate/net/... node/data/drill/sandbox internal/net/localsock"},
	{"github.com/mdlayher/...", "activate/net/floating"},
	{"github.com/libdns/...", "node/net/dnsprovider"},
	{"github.com/moby/sys/mountinfo", "activate/image/hostpath activate/mirror/drbd cli/installer internal/linux/cgroup node/data/drill/sandbox testcluster"},
	{"github.com/moby/profiles/... github.com/moby/sys/user github.com/opencontainers/runtime-spec/...", "activate/oci activate/process node/server"},
	{"github.com/lib/pq/...", "activate/modules/pgserver/..."},
	{"modernc.org/sqlite/...", "activate/modules/sqlite"},
	{"github.com/getkin/kin-openapi/...", "node/server/openapi"},
	{"github.com/prometheus/... google.golang.org/protobuf/... github.com/wneessen/go-mail/...", "node/monitor/... node/server"},
	{"github.com/mholt/acmez/... github.com/miekg/dns github.com/pires/go-proxyproto", "node/net/..."},
	{"github.com/bmatcuk/doublestar/...", "node/client/ignore"},
	{"github.com/spf13/... github.com/vbauerster/mpb/... github.com/google/go-containerregistry/... github.com/ulikunitz/xz github.com/docker/go-units github.com/mattn/go-shellwords github.com/rogpeppe/go-internal/diff", "cli/... node/client/..."},
	{"github.com/compose-spec/... github.com/distribution/reference github.com/opencontainers/go-digest github.com/sirupsen/logrus go.yaml.in/yaml/...", "node/client/compose"},
}

// whyNotImported says which rule keeps a file from importing a package; "" if none does.
func whyNotImported(file, imported string) string {
	importer := path.Dir(file)
	ours, own := strings.CutPrefix(imported, module)
	if !own {
		return whyNoLibrary(importer, imported)
	}
	if rankOfFolder(ours) > rankOfFolder(importer) {
		return "it is in a higher top-level folder"
	}
	for _, c := range confined {
		if c.packages.has(ours) && !c.users.has(importer) && !c.users.has(file) {
			return "it is only for " + string(c.users)
		}
	}
	for _, g := range groups {
		if !g.members.has(importer) {
			continue
		}
		if g.members.has(ours) || ("internal/... " + g.imports).has(ours) {
			return ""
		}
		return "the group " + string(g.members) + " may not"
	}
	return importer + " is in no group"
}

func rankOfFolder(name string) int {
	top, _, _ := strings.Cut(name, "/")
	return slices.Index(folders, top)
}

func whyNoLibrary(importer, imported string) string {
	host, _, _ := strings.Cut(imported, "/")
	standard := !strings.Contains(host, ".")
	nearlyStandard := host == "golang.org" && !decisions.has(importer)
	if standard || nearlyStandard || testSupport.has(importer) {
		return ""
	}
	for _, l := range libraries {
		if l.packages.has(imported) && l.users.has(importer) {
			return ""
		}
	}
	return "it is not among the users of that library"
}

func TestImports(t *testing.T) {
	for _, p := range list(t) {
		dir := path.Clean(strings.TrimPrefix(p.ImportPath+"/", module))
		if p.Doc == "" && dir != "." && len(p.GoFiles) > 0 {
			t.Errorf("package %s has no package comment", dir)
		}
		for _, name := range p.GoFiles {
			file := path.Join(dir, name)
			parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
			testkit.Check(t, err)
			for _, spec := range parsed.Imports {
				imported := strings.Trim(spec.Path.Value, `"`)
				if why := whyNotImported(file, imported); why != "" {
					t.Errorf("%s imports %s: %s", file, strings.TrimPrefix(imported, module), why)
				}
			}
		}
	}
}

func TestImportRulesRefuse(t *testing.T) {
	for file, imported := range map[string]string{
		"model/state/a.go":            module + "model/types",
		"model/plan/a.go":             "golang.org/x/sys/unix",
		"node/agent/a.go":             module + "activate/modules/pgserver",
		"activate/modules/redis/a.go": module + "activate/modules/mysql",
		"mesh/a.go":                   module + "activate/image/layer",
		"node/a.go":                   module + "activate/modules/statetest",
		"node/leader/a.go":            "github.com/hashicorp/raft",
		"internal/new/a.go":           module + "model/state",
	} {
		if whyNotImported(file, imported) == "" {
			t.Errorf("%s may import %s", file, imported)
		}
	}
}
