package config

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	maxVolumesAndMounts = 100 // most volume and mount blocks per service
	maxMountPathLength  = 240 // limited so that a mount path, prefixed with mountedFilesDir, still passes ValidFile
	mountedFilesDir     = ".mounts"
	mountSourceHint     = `Write source = "${package.NAME}/PATH". For a path of the node, use mounts in the run block.`
)

// volumeNamePattern also matches the names that are generated from the paths of an image's anonymous volumes.
var volumeNamePattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.%-]*$`)

const maxVolumeNameLength = 200

type volumeOrMountDecl struct {
	state.Bind
	at      hcl.Range
	content hclsyntax.Expression
}

// Binds returns the service's volume and mount blocks.
func (s *Service) Binds() []state.Bind {
	if s.Run == nil {
		return nil
	}
	return s.Run.Launch.Binds.List()
}

func (p *parser) readVolumeBlock(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("volume", fmt.Sprintf("volume %q", b.name.text)))
	if !volumeNamePattern.MatchString(b.name.text) || len(b.name.text) > maxVolumeNameLength {
		p.rep.fail(b.name.at, "Use letters, digits, hyphens and underscores.", "%.80q cannot be the name of a volume", b.name.text)
	}
	v := state.Bind{Own: b.name.text, ReadOnly: p.read.boolOf(c.has("read_only"), false), NoSeed: !p.read.boolOf(c.has("seed"), true)}
	if from, ok := p.read.stringOf(c.has("from"), "uploads"); ok {
		if v.Own, v.Shared = "", from; from == "" {
			p.rep.fail(c.has("from").nameAt, "Set from to the name of a volume service, or remove from.", "from is empty")
		}
	}
	v.Revision, _ = p.read.stringOf(c.has("revision"), "2")
	if sub, ok := p.read.stringOf(c.has("subpath"), "pictures"); ok {
		if v.Subpath = p.cleanSubpath(located{sub, c.has("subpath").expr.Range()}); v.Own != "" {
			p.rep.fail(c.has("subpath").nameAt, "Remove subpath, or add from to mount a shared volume.", "only a shared volume can have a subpath")
		}
	}
	if c.has("path") == nil {
		p.rep.fail(b.at, `Add path = "/data", with the directory in which the program keeps its data.`, "volume %q has no path", b.name.text)
	} else if at, ok := p.read.stringOf(c.has("path"), "/data"); ok {
		p.addVolumeOrMount(d, volumeOrMountDecl{Bind: v, at: b.at}, located{at, c.has("path").expr.Range()})
	}
}

func (p *parser) readMountBlock(d *serviceDecl, b block) {
	c := p.read.content(b.body, shape("mount", fmt.Sprintf("mount %q", b.name.text)))
	m := volumeOrMountDecl{ReadOnly: true, at: b.at}
	switch source, text := c.has("source"), c.has("content"); {
	case (source == nil) == (text == nil):
		p.rep.fail(b.at, `Write either source = "${package.NAME}/PATH" or content = "TEXT".`, "mount %q needs either source or content", b.name.text)
	case text != nil:
		p.later(d, text, wantString)
		m.File, m.content = path.Join(mountedFilesDir, path.Clean(b.name.text)), text.expr
	default:
		m.Package, m.Subpath = p.readMountSource(d, source)
	}
	if digits, ok := p.read.stringOf(c.has("mode"), "0400"); ok {
		mode, err := strconv.ParseUint(digits, 8, 9)
		if m.Mode = uint32(mode); err != nil || mode == 0 {
			p.rep.fail(c.has("mode").expr.Range(), `Write octal digits in quotes, such as "0400".`, "%.20q cannot be a mode", digits)
		} else if m.Package != "" {
			p.rep.fail(c.has("mode").nameAt, "Remove mode: all users in the image can read the files of a package.", "mode cannot be set for files that are mounted from a package")
		}
	}
	m.Writable = p.read.boolOf(c.has("writable"), false)
	if m.Listed = p.read.boolOf(c.has("listed"), false); m.Listed && (m.Package == "" || m.Writable) {
		p.rep.fail(c.has("listed").nameAt, "Remove listed.", "only a read-only mount from a package can be listed")
	}
	p.addVolumeOrMount(d, m, b.name)
}

// readMountSource reads a source of the form "${package.NAME}/PATH".
func (p *parser) readMountSource(d *serviceDecl, a *attribute) (pkg, subpath string) {
	references := syntax.Variables(a.expr)
	ctx, ok := p.read.constant(a.expr, map[string]cty.Value{"package": packagesValue(references)})
	if !ok {
		return "", ""
	}
	v, ok := ValueOf(a.expr, ctx, p.rep)
	if !ok {
		return "", ""
	}
	text, _ := item{value: v, at: a.expr.Range()}.text(p.rep)
	for _, used := range usedIn(references) {
		if rest, ok := strings.CutPrefix(text+"/", state.PackagePlaceholder(used.name)+"/"); ok {
			p.later(d, a, wantString) // registering the expression for later evaluation also records that the service uses the package
			return used.name, p.cleanSubpath(located{rest, a.expr.Range()})
		}
	}
	p.rep.fail(a.expr.Range(), mountSourceHint, "the source of a mount must be in a package")
	return "", ""
}

func (p *parser) cleanSubpath(given located) string {
	clean := path.Clean(given.text)
	if clean == "." {
		return ""
	}
	if !ValidFile(clean) {
		p.rep.fail(given.at, `Write a relative path without "..".`, "%.80q is not a path inside its volume or package", given.text)
	}
	return clean
}

func (p *parser) addVolumeOrMount(d *serviceDecl, b volumeOrMountDecl, at located) {
	b.At = path.Clean(at.text)
	switch {
	case !d.HasImage():
		p.rep.fail(b.at, "A program without an image needs no mounts. It keeps its data in self.state, shares data through a fileset, and finds the files of a package at package.NAME.", "service %q has no image into which a volume or file could be mounted", d.Name)
	case !path.IsAbs(b.At) || b.At == "/" || len(b.At) > maxMountPathLength || strings.ContainsAny(b.At, "\x00\n\\"):
		p.rep.fail(at.at, `Write an absolute path in the image, such as "/data".`, "nothing can be mounted at %.80q", at.text)
	case len(d.binds) == maxVolumesAndMounts:
		p.rep.fail(b.at, "Mount whole directories.", "service %q has more than %d volumes and mounts", d.Name, maxVolumesAndMounts)
	default:
		d.binds = append(d.binds, b)
	}
}

// attachVolumesAndMounts validates each service's volumes and mounts, and adds them to its run block. All services must have been read first.
func (p *parser) attachVolumesAndMounts() {
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		if d.Run == nil || len(d.binds) == 0 {
			continue
		}
		taken := map[string]bool{}
		for _, m := range rights.Mounts(d.Run.Launch) {
			taken[m.At] = true
		}
		var list []state.Bind
		for _, b := range d.binds {
			if taken[b.At] {
				p.rep.fail(b.at, "Remove one of the two volumes or mounts, or change its path.", "service %q has two volumes or mounts at %s", d.Name, b.At)
			}
			if b.Writable && (!d.isContainer || d.IsImageServer()) {
				p.rep.fail(b.at, `Remove writable, or add isolation = "container" to a service without replicas.`, "the mount %s cannot be writable, because service %q is no container", b.At, d.Name)
			}
			if b.Shared != "" && !d.IsImageServer() {
				p.attachSharedVolume(d, &b)
			}
			taken[b.At], list = true, append(list, b.Bind)
		}
		d.Run.Launch.Binds = state.BindsOf(list)
		d.addMountedFiles()
	}
}

// attachSharedVolume makes a service depend on a shared volume.
func (p *parser) attachSharedVolume(d *serviceDecl, b *volumeOrMountDecl) {
	v := p.services[b.Shared]
	if v == nil || v.Type != types.Volume {
		if !p.rep.full() {
			volumes := slices.DeleteFunc(p.serviceNames(), func(name string) bool { return p.services[name].Type != types.Volume })
			p.rep.fail(b.at, suggest.WayOut(b.Shared, volumes, `Add a service with type = "volume", and write its name in from.`), "there is no volume %.80q", b.Shared)
		}
		return
	}
	if v.HostPath != "" {
		p.rep.fail(b.at, "Mount the path with mounts in the run block.", "volume %q has a host_path, so no volume block can name it", v.Name)
	}
	b.NoSeed = b.NoSeed || len(v.Packages) > 0 || b.Subpath != ""
	if slices.Contains(slices.Collect(maps.Values(d.DependsOn)), v.Name) {
		return
	}
	alias := v.Name
	for d.DependsOn[alias] != "" || d.ConnectsTo[alias] != "" {
		alias += "_"
	}
	l := link{relation: "depends_on", alias: located{alias, b.at}, target: located{v.Name, b.at}}
	d.links, d.DependsOn = append(d.links, l), setLink(d.DependsOn, l)
}

// addMountedFiles merges the inline content of mount blocks into the service's files attribute, in which secrets and ports get substituted.
func (d *serviceDecl) addMountedFiles() {
	files := &hclsyntax.ObjectConsExpr{}
	for _, b := range d.binds {
		if b.content != nil {
			name := &hclsyntax.LiteralValueExpr{Val: cty.StringVal(b.File), SrcRange: b.at}
			files.Items, files.SrcRange, files.OpenRange = append(files.Items, hclsyntax.ObjectConsItem{KeyExpr: name, ValueExpr: b.content}), b.at, b.at
		}
	}
	if len(files.Items) == 0 {
		return
	}
	given, ok := d.Run.Files.(hclsyntax.Expression)
	if d.Run.Files = files; ok {
		at := given.Range()
		d.Run.Files = &hclsyntax.FunctionCallExpr{Name: "merge", Args: []hclsyntax.Expression{given, files}, NameRange: at, OpenParenRange: at, CloseParenRange: at}
	}
}
