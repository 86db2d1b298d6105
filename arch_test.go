package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/isonomia-mesh/isonomia/"

// typeModule stands for the module of each type that has no line of its own in the table.
const typeModule = "activate/TYPE"

// lineOf is a package's line in the table.
func lineOf(name string) string {
	if _, ok := allowed[name]; !ok && strings.HasPrefix(name, "activate/") {
		return typeModule
	}
	return name
}

// allowed says which of our packages, and which modules of others, the non-test files of a package may import. It is
// the table of docs/DESIGN.md. "a/..." is a and all below it. Everybody may use the small packages of internal, but model
// (see TestModelIsPure, which also restricts the standard library there).
var allowed = map[string]struct{ ours, others []string }{
	"model":                    {[]string{"model/..."}, nil},
	"model/placement":          {[]string{"model/plan/placement"}, nil},
	"model/state":              {nil, []string{"github.com/tidwall/btree"}},
	"model/types":              {nil, nil},
	"model/schedule":           {nil, nil},
	"model/suggest":            {nil, nil},
	"model/screen":             {nil, nil},
	"model/quantity":           {[]string{"model/state"}, nil},
	"model/rights":             {[]string{"model/state", "model/types"}, nil},
	"model/ids":                {nil, nil},
	"model/config/kind":        {nil, []string{"github.com/zclconf/go-cty"}},
	"model/config/cycles":      {nil, nil},
	"model/config/functions":   {[]string{"model/config/internal/eval", "model/config/written", "model/state", "model/types"}, []string{"github.com/zclconf/go-cty"}},
	"model/image":              {nil, nil},
	"model/config/language":    {nil, nil},
	"model/config/diagnostic":  {[]string{"model/screen", "model/state"}, nil},
	"model/config/limits":      {[]string{"model/config/internal/eval"}, []string{"github.com/hashicorp/hcl", "github.com/zclconf/go-cty"}},
	"model/config/syntax":      {[]string{"model/config/internal/eval", "model/config/limits", "model/config/written"}, []string{"github.com/hashicorp/hcl"}},
	"model/config/written":     {nil, []string{"github.com/hashicorp/hcl", "github.com/zclconf/go-cty"}},
	"model/config":             {[]string{"model/rights", "model/config/...", "model/ids", "model/state", "model/types", "model/schedule", "model/suggest", "model/screen", "model/quantity", "model/plan/placement"}, []string{"github.com/hashicorp/hcl", "github.com/zclconf/go-cty", "golang.org/x/net"}},
	"model/migration":          {[]string{"model/state"}, nil},
	"model/plan":               {[]string{"model/rights", "model/state", "model/types", "model/config", "model/suggest", "model/quantity", "model/ids", "model/migration", "model/plan/placement"}, []string{"github.com/hashicorp/hcl", "github.com/zclconf/go-cty"}},
	"model/plan/placement":     {nil, nil},
	"model/reconcile":          {[]string{"model/state", "model/schedule", "model/config", "model/plan", "model/types"}, nil},
	"model/health":             {[]string{"model/state", "model/types", "model/config", "model/plan"}, nil},
	"model/modeltest":          {[]string{"model/state", "model/types", "model/config", "model/plan", "model/reconcile"}, []string{"github.com/google/go-cmp"}},
	"raftfsm/logbridge":        {nil, []string{"github.com/hashicorp/go-hclog"}},
	"raftfsm/codec":            {[]string{"model/state"}, []string{"github.com/fxamacker/cbor"}},
	"raftfsm/voting":           {nil, nil},
	"raftfsm/diskwatch":        {nil, []string{"github.com/hashicorp/raft"}},
	"internal/durable":         {nil, nil},
	"internal/compat":          {nil, nil},
	"internal/dashboard":       {nil, nil},
	"internal/text/hint":       {nil, nil},
	"internal/text/shellword":  {nil, nil},
	"internal/net/hostaddr":    {nil, nil},
	"internal/memo":            {nil, nil},
	"internal/text/textfile":   {nil, []string{"golang.org/x/text"}},
	"internal/net/splice":      {nil, []string{"golang.org/x/sys"}},
	"internal/web":             {[]string{"node/api"}, nil},
	"internal/wait":            {nil, nil},
	"internal/net/handoff":     {nil, []string{"golang.org/x/sys"}},
	"internal/net/unixnet":     {nil, []string{"golang.org/x/sys"}},
	"internal/linux/procfile":  {nil, []string{"golang.org/x/sys"}},
	"internal/linux/ownthread": {nil, nil},
	"internal/linux/priority":  {nil, []string{"golang.org/x/sys"}},
	"internal/testkit":         {nil, []string{"golang.org/x/sys"}},
	"internal/testkit/release": {nil, []string{"golang.org/x/sys"}},
	"raftfsm":                  {[]string{"model/state", "raftfsm/logbridge", "raftfsm/codec", "raftfsm/diskwatch", "raftfsm/voting"}, []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb", "go.etcd.io/bbolt", "github.com/hashicorp/go-hclog", "github.com/hashicorp/go-metrics", "github.com/fxamacker/cbor"}},
	"mesh":                     {nil, []string{"github.com/quic-go/quic-go", "github.com/hashicorp/serf", "github.com/hashicorp/memberlist", "github.com/hashicorp/go-hclog", "github.com/fxamacker/cbor", "golang.org/x/net", "golang.org/x/sys"}},
	"activate":                 {[]string{"activate/runner", "model/state", "model/types"}, []string{"golang.org/x/sys"}},
	"activate/address":         {[]string{"model/types", "activate"}, []string{"golang.org/x/sys", "github.com/cilium/ebpf"}},
	"activate/confine":         {nil, []string{"golang.org/x/sys"}},
	"activate/keeper/logs":     {nil, nil},
	"activate/keeper":          {[]string{"activate/internal/oci", "model/types", "model/rights", "model/state", "activate", "activate/address", "activate/confine", "activate/internal/net/gateway", "activate/internal/net/sockhook", "activate/keeper/logs"}, []string{"golang.org/x/sys"}},
	"activate/internal/oci":    {[]string{"activate/confine", "model/rights", "model/state"}, []string{"golang.org/x/sys", "github.com/moby/profiles/seccomp", "github.com/opencontainers/runtime-spec"}},
	"activate/acceptor":        {nil, nil},
	"activate/process":         {[]string{"activate/internal/firststart", "activate/internal/net/gateway", "activate/internal/oci", "model/rights", "activate/runner", "model/state", "model/types", "model/image", "activate", "activate/confine", "activate/keeper", "activate/registry", "activate/statedir"}, []string{"golang.org/x/sys", "github.com/moby/sys/user"}},

	"node/internal/monitor/alerts":     {[]string{"model/health", "model/state", "node/api", "node/internal/monitor/notify", "node/peer", "node/trust", "node/view"}, nil},
	"node/internal/monitor/notify":     {[]string{"activate/runner", "model/health", "model/state", "node/api"}, []string{"github.com/wneessen/go-mail"}},
	"node/internal/api/route":          {[]string{"node/access"}, nil},
	"node/internal/api/openapi":        {[]string{"model/state", "node/access", "node/api", "node/internal/api/route"}, []string{"github.com/getkin/kin-openapi"}},
	"internal/testkit/apicheck":        {nil, []string{"github.com/getkin/kin-openapi"}},
	"internal/testkit/acmetest":        {nil, []string{"github.com/letsencrypt/pebble", "github.com/miekg/dns"}},
	"node/internal/api/https":          {[]string{"model/health", "model/state", "node/access", "node/api", "node/peer"}, []string{"golang.org/x/net"}},
	"node/internal/monitor/usage":      {[]string{"model/quantity", "model/state", "node/api"}, nil},
	"node/internal/monitor/metrics":    {[]string{"mesh", "model/config", "model/health", "model/plan", "model/state", "node/access", "node/api", "node/internal/monitor/usage", "node/internal/net/proxy", "raftfsm", "snapshotstore"}, []string{"github.com/prometheus", "google.golang.org/protobuf"}},
	"node/internal/net/forward":        {[]string{"mesh", "model/state"}, []string{"golang.org/x/net", "golang.org/x/sys", "golang.org/x/time"}},
	"node/internal/net/proxy":          {[]string{"node/internal/net/forward", "node/internal/net/ingress", "node/internal/net/resolver"}, []string{"golang.org/x/net", "golang.org/x/sys"}},
	"node/internal/net/network":        {[]string{"activate", "activate/keeper", "model/health", "model/state", "node/internal/net/forward", "node/internal/net/proxy"}, nil},
	"node/internal/net/tunnel":         {nil, nil},
	"node/internal/data/drill/sandbox": {[]string{"activate/runner"}, []string{"golang.org/x/sys"}},
	"node/internal/data/drill":         {[]string{"model/types", "model/plan", "model/state", "raftfsm", "snapshotstore", "node/api", "node/internal/data/backup", "node/peer", "node/secrets"}, nil},
	"model/config/internal/eval":       {nil, []string{"github.com/hashicorp/hcl", "github.com/zclconf/go-cty"}},

	"internal/backup/remote":            {nil, []string{"github.com/minio/minio-go", "github.com/pkg/sftp", "golang.org/x/crypto", "golang.org/x/sync", "golang.org/x/time"}},
	"internal/backup/remote/remotetest": {nil, []string{"github.com/johannesboyne/gofakes3", "github.com/minio/minio-go", "golang.org/x/crypto"}},
	"cli/internal/remotelogin":          {nil, []string{"github.com/spf13/pflag", "golang.org/x/crypto"}},

	"activate/internal/firststart": {[]string{"activate/statedir"}, nil},
	"activate/fileset":             {[]string{"activate", "activate/internal/firststart", "activate/registry", "activate/runner", "activate/statedir", "model/types"}, nil},
	"internal/image/volumes":       {[]string{"model/image", "model/rights", "model/state"}, nil},

	"activate/internal/net/gateway":  {[]string{"activate/internal/net/sockhook"}, []string{"golang.org/x/sys", "github.com/cilium/ebpf", "github.com/vishvananda/netlink"}},
	"activate/internal/net/sockhook": {nil, []string{"golang.org/x/sys", "github.com/cilium/ebpf"}},

	// Modules with state, and what they share: programs run with a deadline, marks, a state that is a directory.
	"activate/runner":            {nil, []string{"golang.org/x/sys"}},
	"activate/statedir":          {[]string{"activate", "activate/runner"}, []string{"golang.org/x/sys"}},
	"activate/registry":          {[]string{"activate", "activate/statedir", "model/migration"}, []string{"golang.org/x/sys"}},
	"activate/statetest":         {[]string{"activate", "model/migration", "model/state", "model/types"}, nil},
	"activate/programs":          {[]string{"activate/runner", "model/types"}, nil},
	typeModule:                   {[]string{"activate", "activate/keeper", "activate/registry", "activate/statedir", "activate/process", "activate/dbserver", "activate/runner", "model/migration", "model/types"}, nil},
	"activate/dbserver":          {[]string{"activate", "activate/runner", "model/types"}, nil},
	"activate/redis":             {[]string{"activate", "activate/confine", "activate/keeper", "activate/registry", "activate/statedir", "activate/process", "activate/runner", "model/types"}, nil},
	"activate/sqlite":            {[]string{"activate", "activate/registry", "activate/runner", "activate/statedir", "model/migration", "model/types"}, []string{"modernc.org/sqlite"}},
	"internal/backup/repository": {[]string{"snapshotstore", "snapshotstore/tree"}, []string{"filippo.io/age", "github.com/fxamacker/cbor", "github.com/klauspost/compress", "github.com/zeebo/blake3", "golang.org/x/sync"}},

	"internal/pgserver":              {[]string{"activate", "activate/confine", "activate/dbserver", "activate/keeper", "activate/process", "activate/registry", "activate/runner", "activate/statedir", "model/state", "model/types"}, []string{"github.com/lib/pq", "golang.org/x/sys"}},
	"node/internal/data/replication": {[]string{"activate", "model/reconcile", "model/state", "node/api", "node/disk", "node/peer"}, nil},
	"internal/pgserver/pglocal":      {nil, []string{"github.com/lib/pq", "golang.org/x/sys"}},

	"internal/net/routing":  {[]string{"model/plan", "model/reconcile", "model/state", "model/types"}, nil},
	"internal/graph":        {[]string{"model/config", "model/plan", "model/quantity", "model/state", "model/types", "node/api"}, nil},
	"cli/internal/diagram":  {[]string{"cli/words", "model/state", "model/types", "node/api"}, nil},
	"cli/internal/compose":  {[]string{"cli/internal/hcltext", "model/config", "model/config/language", "model/config/syntax", "model/image", "model/state", "model/suggest"}, []string{"github.com/compose-spec/compose-go", "github.com/sirupsen/logrus", "go.yaml.in/yaml"}},
	"cli/internal/hcltext":  {},
	"cli/internal/scaffold": {[]string{"cli/internal/hcltext", "model/config", "model/state"}, []string{"golang.org/x/text"}},
	"cli/internal/catalog":  {[]string{"cli/internal/diagram", "cli/words", "model/state", "node/api"}, nil},

	"cli/internal/provision": {[]string{"cli/login", "cli/words", "model/health", "model/state", "node/api"}, []string{"github.com/klauspost/compress", "golang.org/x/mod", "golang.org/x/sync"}},
	"cli/internal/installer": {[]string{"cli/internal/provision", "cli/words", "mesh", "model/state", "node", "node/api", "node/trust"}, nil},

	"internal/doctor":       {[]string{"cli/words", "mesh", "node/api"}, nil},
	"node/internal/machine": {[]string{"activate/address", "activate/confine", "activate/keeper", "activate/runner", "node/disk"}, []string{"golang.org/x/sys"}},

	"internal/nix":           {[]string{"snapshotstore/tree"}, nil},
	"activate/dysnomia":      {[]string{"activate", "activate/confine", "activate/keeper", "activate/registry", "activate/runner", "activate/statedir", "model/types"}, nil},
	"internal/nix/storepath": {nil, nil},
	"cli/internal/disnix":    {[]string{"cli/internal/hcltext", "cli/words", "model/config", "model/ids", "model/state", "model/types"}, []string{"github.com/ulikunitz/xz"}},

	"internal/net/accesslog":    {nil, nil},
	"node/internal/net/ingress": {[]string{"model/state"}, []string{"github.com/pires/go-proxyproto", "github.com/quic-go/quic-go", "golang.org/x/net", "golang.org/x/sys"}},

	"internal/net/hosts":         {nil, []string{"golang.org/x/sys"}},
	"node/internal/net/resolver": {nil, []string{"github.com/miekg/dns", "golang.org/x/net"}},

	"internal/locks":        {nil, nil},
	"internal/upload":       {[]string{"snapshotstore/tree"}, []string{"github.com/klauspost/compress"}},
	"internal/image/layer":  {[]string{"model/image", "snapshotstore/tree"}, []string{"github.com/fxamacker/cbor"}},
	"internal/image/rootfs": {[]string{"model/image", "model/state", "snapshotstore/tree"}, []string{"github.com/fxamacker/cbor", "golang.org/x/sys"}},
	// The store, and beneath it the format of trees and what makes directories and archives of them.
	"snapshotstore": {[]string{"snapshotstore/archive", "snapshotstore/directory", "snapshotstore/disk", "snapshotstore/scancache", "snapshotstore/tree"},
		[]string{"github.com/klauspost/compress", "github.com/zeebo/blake3", "golang.org/x/sys"}},
	"snapshotstore/archive":   {[]string{"snapshotstore/tree"}, nil},
	"snapshotstore/directory": {[]string{"snapshotstore/scancache", "snapshotstore/tree"}, []string{"golang.org/x/sys"}},
	"snapshotstore/disk":      {nil, nil},
	"snapshotstore/scancache": {[]string{"snapshotstore/disk", "snapshotstore/tree"}, nil},
	"snapshotstore/tree":      {nil, []string{"github.com/zeebo/blake3"}},
	"snapshotstore/treetest":  {[]string{"snapshotstore"}, nil},
	// The agent's rooms. Each takes the few functions that it needs; node joins them.
	"node/api":                  {nil, nil},
	"node/session":              {[]string{"activate/runner", "activate/process", "node/api"}, nil},
	"node/events":               {[]string{"node/api"}, nil},
	"node/disk":                 {[]string{"raftfsm", "node/api"}, []string{"golang.org/x/sys"}},
	"node/facts":                {[]string{"model/rights", "activate/confine", "activate/dysnomia", "model/state", "model/types", "node/agent", "node/disk"}, []string{"golang.org/x/sys"}},
	"node/journal":              {[]string{"model/state", "raftfsm/codec"}, nil},
	"node/peer":                 {[]string{"mesh", "node/api"}, nil},
	"node/relay":                {[]string{"model/state", "model/reconcile", "activate", "node/api", "node/internal/net/forward", "node/internal/net/tunnel"}, nil},
	"node/build":                {[]string{"model/state", "snapshotstore", "node/api", "node/disk", "node/peer"}, []string{"golang.org/x/sys"}},
	"node/content":              {[]string{"model/image", "model/migration", "model/state", "model/types", "raftfsm", "snapshotstore", "node/api", "node/peer"}, nil},
	"node/view":                 {[]string{"activate/address", "activate/keeper", "model/config", "model/health", "model/plan", "model/reconcile", "model/state", "model/types", "node/agent", "node/api"}, nil},
	"node/leader":               {[]string{"mesh", "model/config", "model/plan", "model/reconcile", "model/state", "raftfsm", "raftfsm/codec", "node/api", "node/peer"}, nil},
	"node/rebuild":              {[]string{"mesh", "model/state", "raftfsm", "raftfsm/codec", "node/api", "node/journal", "node/peer"}, nil},
	"node/access":               {[]string{"mesh", "model/plan", "model/state", "node/api", "node/trust"}, nil},
	"node/fresh":                {[]string{"model/reconcile", "model/state"}, nil},
	"node/internal/data/backup": {[]string{"model/health", "model/plan", "model/state", "model/types", "node/api", "node/secrets", "node/trust", "raftfsm/codec", "snapshotstore"}, []string{"golang.org/x/sync"}},
	"node/trust":                {[]string{"mesh", "model/state", "node/peer"}, []string{"github.com/fxamacker/cbor", "filippo.io/age"}},
	"node/secrets":              {[]string{"mesh", "model/plan", "model/state", "node/api", "node/trust"}, nil},
	"node/agent/data":           {[]string{"activate", "activate/runner", "model/state", "model/types", "snapshotstore", "snapshotstore/directory", "node/disk"}, nil},
	"node/agent/reports":        {[]string{"model/state"}, nil},
	"node/agent":                {[]string{"model/rights", "activate/...", "model/health", "model/plan", "model/reconcile", "model/state", "model/types", "node/agent/data", "node/agent/reports", "node/internal/data/drill", "node/internal/data/replication", "node/internal/net/resolver", "node/internal/data/drill/sandbox", "node/internal/monitor/usage", "snapshotstore", "node/api", "node/disk", "node/peer"}, nil},
	"node/server":               {[]string{"activate/confine", "activate/keeper/...", "activate/runner", "mesh", "model/...", "node/...", "raftfsm", "raftfsm/codec", "snapshotstore"}, []string{"golang.org/x/sync", "github.com/fxamacker/cbor", "github.com/prometheus/client_golang"}},

	"node/client":          {[]string{"cli/login", "cli/pack", "cli/source", "cli/words", "model/config", "model/image", "model/state", "model/types", "node/api", "snapshotstore/tree"}, nil},
	"internal/locate":      {nil, nil},
	"internal/text/phrase": {[]string{"cli/words", "node/api"}, nil},
	"internal/version":     {nil, nil},
	"internal/poll":        {nil, nil},

	"node/internal/data/recovery": {[]string{"model/config", "model/plan", "model/state", "node/api", "node/internal/monitor/alerts", "node/internal/data/backup", "node/internal/net/certificates", "node/secrets", "node/trust", "raftfsm/codec", "snapshotstore"}, nil},

	"node/internal/net/certificates": {[]string{"activate/runner", "model/health", "model/plan", "model/state", "node/api", "node/internal/monitor/notify", "node/peer", "node/secrets", "node/trust"}, []string{"github.com/mholt/acmez"}},

	"node": {[]string{"activate/...", "mesh", "model/...", "node/...", "raftfsm", "raftfsm/codec", "snapshotstore"},
		[]string{"golang.org/x/sync", "golang.org/x/sys", "github.com/fxamacker/cbor"}},
	"cli/source":                {[]string{"cli/pack", "cli/words", "model/config", "model/image", "model/types", "model/suggest", "model/state", "node/api"}, nil},
	"internal/ignore":           {nil, []string{"github.com/bmatcuk/doublestar"}},
	"cli/child":                 {[]string{"node/api"}, nil},
	"cli/login":                 {[]string{"mesh", "model/state", "node/api"}, []string{"github.com/fxamacker/cbor"}},
	"cli/people":                {[]string{"cli/login", "node/api"}, []string{"github.com/spf13/cobra"}},
	"cli/modules":               {[]string{"cli/people", "model/state", "node/api"}, []string{"github.com/spf13/cobra"}},
	"cli/secrets":               {[]string{"cli/people", "node/api"}, []string{"github.com/spf13/cobra"}},
	"cli/progress":              {[]string{"cli/words"}, []string{"github.com/vbauerster/mpb"}},
	"cli/numbers":               {[]string{"cli/people", "model/config", "model/ids", "model/state", "node/api"}, []string{"github.com/spf13/cobra"}},
	"cli/words":                 {nil, nil},
	"cli/pack":                  {[]string{"model/image", "model/state", "node/api", "snapshotstore/tree"}, []string{"github.com/klauspost/compress", "github.com/google/go-containerregistry", "golang.org/x/sync"}},
	"cli":                       {[]string{"cli/...", "node", "node/client", "node/api", "node/build", "model/state", "model/config", "model/image", "model/quantity", "snapshotstore", "model/ids", "model/types"}, []string{"github.com/spf13/cobra", "github.com/spf13/pflag", "golang.org/x/term", "golang.org/x/sys/windows"}},
	"testcluster":               {[]string{"node/api", "testcluster/..."}, []string{"golang.org/x/sys"}},
	"testcluster/lineservice":   {nil, nil},
	"testcluster/pgwriter":      {nil, []string{"github.com/lib/pq"}},
	"testcluster/sqliteservice": {nil, []string{"modernc.org/sqlite"}},
	// The idle cost is compared with this: raft and serf alone.
	"testcluster/bare": {nil, []string{"github.com/hashicorp"}},
	"":                 {[]string{"cli"}, nil},
}

type listed struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Doc        string
}

func list(t *testing.T) []listed {
	t.Helper()
	out, err := exec.Command("go", "list", "-json=ImportPath,Dir,GoFiles,Imports,Doc", "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p listed
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	return pkgs
}

// TestImports holds every package's imports against the table.
func TestImports(t *testing.T) {
	for _, p := range list(t) {
		name := strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, strings.TrimSuffix(module, "/")), "/")
		rule, ok := allowed[lineOf(name)]
		if strings.HasPrefix(name, "testcluster/") && !ok {
			rule, ok = allowed["testcluster"], true
		}
		if !ok {
			t.Errorf("package %s is not in the table of arch_test.go", name)
		}
		for _, imp := range p.Imports {
			if why := refused(imp, rule.ours, rule.others); why != "" {
				t.Errorf("%s imports %s: %s", name, imp, why)
			}
		}
		if p.Doc == "" && name != "" && len(p.GoFiles) > 0 {
			t.Errorf("package %s has no package comment", name)
		}
	}
}

func refused(imp string, ours, others []string) string {
	if rest, own := strings.CutPrefix(imp, module); own {
		for _, o := range append(ours, "internal/...") {
			below, all := strings.CutSuffix(o, "/...")
			if rest == below || lineOf(rest) == below || all && strings.HasPrefix(rest, below+"/") {
				return ""
			}
		}
		return "not allowed by the table of directions"
	}
	if first, _, _ := strings.Cut(imp, "/"); !strings.Contains(first, ".") {
		return "" // the standard library
	}
	for _, o := range others {
		if imp == o || strings.HasPrefix(imp, o+"/") {
			return ""
		}
	}
	return "not among the modules that this package may use"
}

// TestModelIsPure looks for what would make a decision differ between two machines, or do I/O.
func TestModelIsPure(t *testing.T) {
	barred := []string{"os", "net", "sync", "log", "math/rand", "io/ioutil", "os/exec", "syscall", "unsafe", "crypto/rand", module + "internal"}
	fset := token.NewFileSet()
	var files []string
	err := filepath.WalkDir("model", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".go") {
			files = append(files, path)
		}
		return err
	})
	if err != nil || len(files) < 20 {
		t.Fatalf("%d files: %v", len(files), err)
	}
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(fset, path, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range f.Imports {
			name, _ := strconv.Unquote(imp.Path.Value)
			if name == "net/netip" || name == "net/url" { // they only parse
				continue
			}
			if slices.ContainsFunc(barred, func(b string) bool { return name == b || strings.HasPrefix(name, b+"/") }) {
				t.Errorf("%s imports %s", path, name)
			}
		}
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s starts a goroutine", fset.Position(n.Pos()))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains([]string{"Now", "Since", "Until", "Sleep", "After", "NewTimer", "Tick"}, n.Sel.Name) {
					t.Errorf("%s reads the clock: time.%s", fset.Position(n.Pos()), n.Sel.Name)
				}
			}
			return true
		})
	}
}

// startsPrograms are the packages that may start programs themselves, with what for. All others go through activate/runner.
var startsPrograms = map[string]string{
	"activate/runner":       "work on a state, as its owner and in a view",
	"activate/keeper":       "services",
	"activate/confine":      "prlimit for a service",
	"activate/acceptor":     "a program for each connection, inside a service",
	"activate/process":      "health checks and commands beside a service",
	"activate/internal/oci": "commands inside a container",
	"activate/statetest":    "tests",
	"node":                  "asking whether the machine shuts down",
	"internal/nix":          "nix-store, for the closure of a package",
	"internal/upload":       "git, for the modes of files on Windows",
	"node/build":            "builds, in their sandbox",

	"internal/backup/remote/remotetest": "tests",
}

// TestWorkGoesThroughTheRunner keeps the modules and the agent from starting a program with the agent's own rights and files.
func TestWorkGoesThroughTheRunner(t *testing.T) {
	starts := regexp.MustCompile(`exec\.Command|exec\.Cmd\{|\.ForkExec\(|\.StartProcess\(`)
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		if top, _, _ := strings.Cut(name, "/"); top == "cli" || top == "testcluster" || strings.HasPrefix(name, "internal/testkit") || startsPrograms[name] != "" {
			continue
		}
		for _, file := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			if call := starts.Find(text); call != nil {
				t.Errorf("%s/%s has %s: use activate/runner", name, file, call)
			}
		}
	}
}

// TestWorkHasAUser keeps a command from running as the agent because its User was forgotten. A model can choose the programs of most modules.
func TestWorkHasAUser(t *testing.T) {
	exceptions := map[string]string{
		"activate/dysnomia":                "needs a node that allows root",
		"activate/systemd":                 "needs a node that allows root",
		"activate/statedir/statedir.go":    "the machine's cp keeps owners",
		"activate/redis/shell.go":          "the agent chooses the user of a shell",
		"node/internal/data/drill/sandbox": "this program, which gives each service of a drill its user",
		"node/agent/drill_inside.go":       "the keeper of a drill",
	}
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module)
		for _, file := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			for function := range strings.SplitSeq(string(text), "\nfunc ") {
				runs := strings.Contains(function, "runner.Command{Program")
				hasUser := strings.Contains(function, "User:") || strings.Contains(function, ".User = ")
				if runs && !hasUser && exceptions[name]+exceptions[name+"/"+file] == "" {
					t.Errorf("%s/%s: func %.40s... runs a program as the agent", name, file, function)
				}
			}
		}
	}
}

// TestMainIsThin keeps logic out of main.go.
func TestMainIsThin(t *testing.T) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "main.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	if n := fset.Position(f.End()).Line; n > 16 {
		t.Errorf("main.go has %d lines", n)
	}
}
