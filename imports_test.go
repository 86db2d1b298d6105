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
	basics      set = "internal/bigtemp internal/durable internal/locks internal/memo internal/paged internal/poll internal/version internal/wait internal/locate internal/linux/... internal/text/... "
	decisions   set = "model/... "
	nouns       set = "model/state model/budget model/types model/rights model/image model/migration model/ospackage "
	apiTypes    set = "node/api cli/words "
	networking  set = "internal/net/... "
	mirroring   set = "internal/mirror/... "
	packing     set = "internal/image/... internal/nix/... internal/upload internal/ignore internal/dumps internal/filecopy snapshotstore/tree "
	reports     set = "internal/doctor internal/graph internal/web internal/dashboard "
	proxy       set = "node/internal/net/proxy node/internal/net/forward node/internal/net/ingress node/internal/net/resolver "
	engines     set = "activate/postgresql activate/mysql activate/redis activate/sqlite activate/git activate/subversion activate/fileset activate/systemd internal/pgserver "
	testSupport set = "internal/testkit/... internal/compat internal/mirror/syncer/syncertest internal/backup/remote/remotetest activate/statetest model/modeltest snapshotstore/treetest testcluster/... "
)

// groups says what a package may import beside its own group and basics. A package is in the first group that has it.
// TestModelIsPure keeps even basics from model.
var groups = []struct{ members, imports set }{
	{"testcluster/...", "node/api internal/testkit/..."}, // it sees what a user sees
	{testSupport, decisions + mirroring + "activate snapshotstore internal/backup/... internal/dumps"},
	{"model/state", ""}, // Apply reads no table that differs between releases
	{decisions, ""},
	{apiTypes, ""},
	{"internal/text/phrase", apiTypes},
	{basics, ""},
	{networking, decisions},
	{mirroring, networking},
	{packing, nouns},
	{"mesh/...", "internal/net/hostaddr"},
	{"raftfsm/...", "model/state"},
	{"snapshotstore/...", "internal/upload"},
	{"internal/backup/...", "snapshotstore/... internal/net/hostaddr"},
	{"internal/engine", "model/state"},
	{"activate/... internal/pgserver/...", nouns + networking + mirroring + packing + "internal/engine"},
	{reports, decisions + apiTypes + networking + "mesh"},
	{proxy, networking + mirroring + "model/state model/budget mesh"}, // it works without agent and log
	{"node/client", decisions + apiTypes + packing + "cli/login cli/pack cli/source"},
	{"node/...", decisions + networking + mirroring + packing + reports + "activate/... internal/engine internal/pgserver internal/backup/... mesh raftfsm/... snapshotstore/..."},
	{"cli/...", decisions + mirroring + packing + reports + "internal/backup/remote internal/net/hostaddr internal/net/redirects mesh node node/api node/build node/client node/trust"},
	{".", "cli"},
}

// confined are packages that only some may import, whatever their group allows. A user is a package or a file.
var confined = []struct{ packages, users set }{
	{testSupport, testSupport},
	{engines, "node/agent/modules.go"}, // all others use the contracts of activate
	{"internal/pgserver/pglocal", "internal/pgserver activate/postgresql"},
	{"internal/backup/...", "internal/backup/... node/internal/data/... cli/internal/remotelogin"},
	{"node/agent", "node node/change node/facts node/server node/view node/internal/data/gc node/internal/data/snapshotter node/internal/data/backuptask node/internal/monitor/observe"},
	{"node/server", "node"},
}

// libraries says who may use each module of others. All but model may use golang.org/x, and testSupport any.
var libraries = []struct{ packages, users set }{
	{"golang.org/x/net/...", "model/config"},
	{"github.com/tidwall/btree", "model/state"},
	{"github.com/hashicorp/hcl/... github.com/zclconf/go-cty/...", "model/config/... model/plan model/plan/internal/inventory cli/internal/compose"},
	{"github.com/hashicorp/raft github.com/hashicorp/raft-boltdb/... github.com/hashicorp/go-hclog go.etcd.io/bbolt/...", "raftfsm/..."},
	{"github.com/hashicorp/serf/... github.com/hashicorp/memberlist github.com/hashicorp/go-msgpack/...", "mesh/..."},
	{"github.com/quic-go/quic-go/...", "mesh node/internal/net/ingress"},
	{"github.com/fxamacker/cbor/...", "mesh raftfsm/... node/... cli/login internal/backup/... internal/image/..."},
	{"github.com/klauspost/compress/... github.com/zeebo/blake3", "snapshotstore/... internal/backup/... internal/upload cli/... node/server node/internal/net/ingress"},
	{"filippo.io/age/...", "internal/backup/repository node/trust"},
	{"github.com/minio/minio-go/... github.com/pkg/sftp", "internal/backup/remote"},
	{"github.com/cilium/ebpf/... github.com/vishvananda/netlink/...", "activate/address activate/internal/net/... node/internal/data/drill/sandbox internal/net/floating internal/net/localsock"},
	{"github.com/mdlayher/...", "internal/net/floating"},
	{"github.com/libdns/...", "node/internal/net/dnsprovider"},
	{"github.com/moby/... github.com/opencontainers/runtime-spec/...", "activate/internal/oci activate/process node/server"},
	{"github.com/lib/pq/...", "internal/pgserver/..."},
	{"modernc.org/sqlite/...", "activate/sqlite"},
	{"github.com/getkin/kin-openapi/...", "node/internal/api/openapi"},
	{"github.com/prometheus/... google.golang.org/protobuf/... github.com/wneessen/go-mail/...", "node/internal/monitor/... node/server"},
	{"github.com/mholt/acmez/... github.com/miekg/dns github.com/pires/go-proxyproto", "node/internal/net/..."},
	{"github.com/bmatcuk/doublestar/...", "internal/ignore"},
	{"github.com/spf13/... github.com/vbauerster/mpb/... github.com/google/go-containerregistry/... github.com/ulikunitz/xz github.com/mattn/go-shellwords github.com/rogpeppe/go-internal/diff", "cli/..."},
	{"github.com/compose-spec/... github.com/sirupsen/logrus go.yaml.in/yaml/...", "cli/internal/compose"},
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
		"model/state/a.go":    module + "model/types",
		"model/plan/a.go":     "golang.org/x/sys/unix",
		"node/agent/a.go":     module + "internal/pgserver",
		"activate/redis/a.go": module + "activate/mysql",
		"mesh/a.go":           module + "internal/image/layer",
		"node/a.go":           module + "activate/statetest",
		"node/leader/a.go":    "github.com/hashicorp/raft",
		"internal/new/a.go":   module + "model/state",
	} {
		if whyNotImported(file, imported) == "" {
			t.Errorf("%s may import %s", file, imported)
		}
	}
}
