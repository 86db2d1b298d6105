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
	basics      set = "internal/bigtemp internal/durable internal/locks internal/memo snapshotstore/paged node/client/poll internal/version internal/wait node/locate internal/linux/... internal/text/... "
	decisions   set = "model/... "
	nouns       set = "model/state model/budget model/types model/rights model/image model/migration model/ospackage "
	apiTypes    set = "node/api internal/text/words "
	networking  set = "internal/net/... "
	mirroring   set = "activate/mirror/... "
	packing     set = "activate/image/... node/client/nix/... snapshotstore/upload node/client/ignore activate/modules/dumps activate/filecopy snapshotstore/tree "
	reports     set = "node/monitor/doctor node/monitor/graph node/web node/dashboard "
	proxy       set = "node/net/proxy node/net/forward node/net/ingress node/net/resolver "
	engines     set = "activate/modules/postgresql activate/modules/mysql activate/modules/redis activate/modules/sqlite activate/modules/git activate/modules/subversion activate/modules/fileset activate/modules/systemd activate/modules/pgserver "
	testSupport set = "internal/testkit/... internal/compat activate/mirror/syncer/syncertest snapshotstore/backup/remote/remotetest activate/modules/statetest model/modeltest snapshotstore/treetest testcluster/... "
)

// groups says what a package may import beside its own group and basics. A package is in the first group that has it.
// TestModelIsPure keeps even basics from model.
var groups = []struct{ members, imports set }{
	{"testcluster/...", "node/api internal/testkit/..."}, // it sees what a user sees
	{testSupport, decisions + mirroring + "activate snapshotstore snapshotstore/backup/... activate/modules/dumps"},
	{"model/state", ""}, // Apply reads no table that differs between releases
	{decisions, ""},
	{apiTypes, ""},
	{"node/client/phrase", apiTypes},
	{basics, ""},
	{networking, decisions},
	{mirroring, networking},
	{packing, nouns},
	{"mesh/...", "internal/net/hostaddr"},
	{"raftfsm/...", "model/state"},
	{"snapshotstore/...", "snapshotstore/upload"},
	{"snapshotstore/backup/...", "snapshotstore/... internal/net/hostaddr"},
	{"activate/modules/engine", "model/state"},
	{"activate/... activate/modules/pgserver/...", nouns + networking + mirroring + packing + "activate/modules/engine"},
	{reports, decisions + apiTypes + networking + "mesh"},
	{proxy, networking + mirroring + "model/state model/budget mesh"}, // it works without agent and log
	{"node/client", decisions + apiTypes + packing + "node/client/login node/client/pack node/client/source"},
	{"node/...", decisions + networking + mirroring + packing + reports + "activate/... activate/modules/engine activate/modules/pgserver snapshotstore/backup/... mesh raftfsm/... snapshotstore/..."},
	{"cli/...", decisions + mirroring + packing + reports + "snapshotstore/backup/remote internal/net/hostaddr internal/net/redirects mesh node node/api node/build node/client node/security/trust"},
	{".", "cli"},
}

// confined are packages that only some may import, whatever their group allows. A user is a package or a file.
var confined = []struct{ packages, users set }{
	{testSupport, testSupport},
	{engines, "node/agent/modules.go"}, // all others use the contracts of activate
	{"activate/modules/pgserver/pglocal", "activate/modules/pgserver activate/modules/postgresql"},
	{"snapshotstore/backup/...", "snapshotstore/backup/... node/data/... cli/remotelogin"},
	{"node/agent", "node node/change node/facts node/server node/view node/data/gc node/data/snapshotter node/data/backuptask node/monitor/observe"},
	{"node/server", "node"},
}

// libraries says who may use each module of others. All but model may use golang.org/x, and testSupport any.
var libraries = []struct{ packages, users set }{
	{"golang.org/x/net/...", "model/config"},
	{"github.com/tidwall/btree", "model/state"},
	{"github.com/hashicorp/hcl/... github.com/zclconf/go-cty/...", "model/config/... model/plan model/plan/inventory node/client/compose"},
	{"github.com/hashicorp/raft github.com/hashicorp/raft-boltdb/... github.com/hashicorp/go-hclog go.etcd.io/bbolt/...", "raftfsm/..."},
	{"github.com/hashicorp/serf/... github.com/hashicorp/memberlist github.com/hashicorp/go-msgpack/...", "mesh/..."},
	{"github.com/quic-go/quic-go/...", "mesh node/net/ingress"},
	{"github.com/fxamacker/cbor/...", "mesh raftfsm/... node/... node/client/login snapshotstore/backup/... activate/image/..."},
	{"github.com/klauspost/compress/... github.com/zeebo/blake3", "snapshotstore/... snapshotstore/backup/... snapshotstore/upload cli/... node/server node/net/ingress"},
	{"filippo.io/age/...", "snapshotstore/backup/repository node/security/trust"},
	{"github.com/minio/minio-go/... github.com/pkg/sftp", "snapshotstore/backup/remote"},
	{"github.com/cilium/ebpf/... github.com/vishvananda/netlink/...", "activate/net/address activate/internal/net/... node/data/drill/sandbox activate/net/floating internal/net/localsock"},
	{"github.com/mdlayher/...", "activate/net/floating"},
	{"github.com/libdns/...", "node/net/dnsprovider"},
	{"github.com/moby/... github.com/opencontainers/runtime-spec/...", "activate/oci activate/process node/server"},
	{"github.com/lib/pq/...", "activate/modules/pgserver/..."},
	{"modernc.org/sqlite/...", "activate/modules/sqlite"},
	{"github.com/getkin/kin-openapi/...", "node/server/openapi"},
	{"github.com/prometheus/... google.golang.org/protobuf/... github.com/wneessen/go-mail/...", "node/monitor/... node/server"},
	{"github.com/mholt/acmez/... github.com/miekg/dns github.com/pires/go-proxyproto", "node/net/..."},
	{"github.com/bmatcuk/doublestar/...", "node/client/ignore"},
	{"github.com/spf13/... github.com/vbauerster/mpb/... github.com/google/go-containerregistry/... github.com/ulikunitz/xz github.com/mattn/go-shellwords github.com/rogpeppe/go-internal/diff", "cli/..."},
	{"github.com/compose-spec/... github.com/sirupsen/logrus go.yaml.in/yaml/...", "node/client/compose"},
}

// whyNotImported says which rule keeps a file from importing a package; "" if none does.
func whyNotImported(file, imported string) string {
	importer := path.Dir(file)
	ours, own := strings.CutPrefix(imported, module)
	if !own {
		return whyNoLibrary(importer, imported)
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
		if g.members.has(ours) || (basics + g.imports).has(ours) {
			return ""
		}
		return "the group " + string(g.members) + " may not"
	}
	return importer + " is in no group"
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
