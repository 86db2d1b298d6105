package compose

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A one-off command needs two models. The translation itself has the service as the files describe it, and is never deployed. Its Surroundings
// have the service's dependencies and volumes, and leave the service as it is deployed, or out.

// OneOff has the flags of docker compose run that change the container.
type OneOff struct {
	Service         string   // as the user typed it
	Volumes         []string // in the short syntax of a Compose file
	CapAdd, CapDrop []string
	WorkingDir      string // the container creates it if it is missing
}

// applyOneOff changes the service of a one-off command as its flags say.
func (p *Project) applyOneOff() {
	o := p.oneOff
	if o == nil {
		return
	}
	for name, s := range p.spec.Services {
		if toValidModelName(name) != toValidModelName(o.Service) {
			continue
		}
		if s.GetScale() == 0 { // a usual way to keep up from starting a tool
			s.SetScale(1)
		}
		s.WorkingDir = cmp.Or(o.WorkingDir, s.WorkingDir)
		s.CapAdd, s.CapDrop = replaceItems(s.CapAdd, o.CapDrop, o.CapAdd), replaceItems(s.CapDrop, o.CapAdd, o.CapDrop)
		for _, text := range o.Volumes {
			if v, ok := p.parseOneOffVolume(text); ok {
				s.Volumes = append(slices.DeleteFunc(s.Volumes, func(old types.ServiceVolumeConfig) bool { return old.Target == v.Target }), v)
			}
		}
		p.spec.Services[name] = s
	}
}

func replaceItems(list, remove, add []string) []string {
	isNamed := func(item string) bool { return slices.Contains(remove, item) || slices.Contains(add, item) }
	return append(slices.DeleteFunc(list, isNamed), add...)
}

// parseOneOffVolume reads a value of --volume. It refuses a local path that the command may write to, because only the copy in the cluster would change.
func (p *Project) parseOneOffVolume(text string) (v types.ServiceVolumeConfig, ok bool) {
	v, err := format.ParseVolume(text)
	_, isDeclared := p.spec.Volumes[v.Source]
	isRelative := strings.HasPrefix(v.Source, ".")
	if isRelative {
		v.Source = absPath(v.Source)
	}
	_, isInProject := relativeInside(p.Dir, v.Source)
	isLocal := isRelative || isInProject
	switch {
	case err != nil || !strings.HasPrefix(v.Target, "/") || strings.HasPrefix(v.Source, "~"):
		p.addError(nil, "Write SOURCE:/PATH or SOURCE:/PATH:ro, where SOURCE is a volume, an absolute path, or a path that begins with a dot.", "--volume %q is not valid", text)
	case v.Type == types.VolumeTypeVolume && v.Source != "" && !isDeclared:
		p.addError(nil, "Declare it under volumes in the Compose file.", "--volume %q names no volume of the project", text)
	case isLocal && (!v.ReadOnly || p.fromCluster):
		p.addError(nil, "If the command only reads the files, add :ro, and run it in the project's directory. Otherwise redirect its output, or let it write to a volume and fetch the files with isonomia cp.",
			"--volume %q cannot be shared with this machine: the container would get a copy, and what it writes there would not come back", text)
	default:
		if isLocal {
			p.localOneOffPaths = append(p.localOneOffPaths, v.Source)
		}
		return v, true
	}
	return v, false
}

// ReadEnvFile returns the variables of the file that run --env-from-file names, as NAME=VALUE.
func ReadEnvFile(path string) ([]string, error) {
	const mostBytes = 256 << 10
	text, err := readRegularFile(path, mostBytes)
	if err != nil {
		return nil, err
	}
	values, err := dotenv.UnmarshalBytesWithLookup(text, os.LookupEnv)
	if err != nil { // its text may quote a password
		return nil, fmt.Errorf("%s has a line that is not NAME=VALUE", path)
	}
	return types.Mapping(values).Values(), nil
}

// selectForOneOff is applySelection for a one-off command.
func (t *translator) selectForOneOff() {
	around := *t
	around.Model = t.Model.clone()
	s := &blockSelector{translator: &around, Selection: t.project.Selection, chosen: map[string]*modelBlock{}, next: blocksOf(t.tree, t.Config, false), old: t.deployedBlocks()}
	own := findBlockByName(s.next.services, toValidModelName(t.project.oneOff.Service))
	if own == nil || !own.isComposeService {
		t.addUnknownServiceError(t.project.oneOff.Service, state.SortedKeys(t.project.spec.AllServices()))
		return
	}
	if s.NoDeps {
		own.needs = slices.DeleteFunc(own.needs, func(name string) bool {
			return own.tree.child("depends_on").hasText(name) && !own.tree.child("run").child("network_of").hasText(name)
		})
	}
	s.chooseSelectedServices()
	needed := maps.Clone(s.chosen)
	s.deploySurroundings(own)
	if t.diagnostics = around.diagnostics; len(around.Selected) > 0 {
		t.Surroundings = around.Model
	}

	alone := *own
	alone.tree = t.asOneOffBlock(own)
	needed[own.name] = &alone
	s.translator = t
	maps.Copy(s.chosen, needed)
	for _, name := range state.SortedKeys(needed) {
		s.addDependencies(needed[name])
	}
	s.writeModel(sortBlocks(slices.Collect(maps.Values(s.chosen))))
}

func (m *Model) clone() *Model {
	c := *m
	c.Secrets, c.Data, c.builtTags, c.KeptPackages, c.KeptBuilds = maps.Clone(m.Secrets), maps.Clone(m.Data), maps.Clone(m.builtTags), maps.Clone(m.KeptPackages), slices.Clone(m.KeptBuilds)
	return &c
}

// deploySurroundings writes the model that has what a service needs, without changing that service. Selected stays empty if there is nothing to deploy.
func (s *blockSelector) deploySurroundings(own *modelBlock) {
	delete(s.chosen, own.name)
	deployed := findBlockByName(s.old.services, own.name)
	for name, b := range maps.Clone(s.chosen) { // the container gets its read-only files directly. New ones would restart the deployed service
		isPackage := b.tree.child("type").hasText("package")
		if isPackage && (!isNeededBy(slices.Collect(maps.Values(s.chosen)), name) || deployed != nil && slices.Contains(deployed.needs, name)) {
			delete(s.chosen, name)
		}
	}
	affected := state.SortedKeys(s.chosen)
	s.chooseUnchangedServices()
	for _, b := range s.old.services {
		if b.isComposeService && s.chosen[b.name] == nil { // an orphan that is removed
			affected = append(affected, b.name)
		}
	}
	var ingresses []*modelBlock
	for _, b := range s.renewLabelIngresses(s.chooseIngresses()) {
		if slices.Contains(b.needs, own.name) {
			b = findBlockByName(s.old.ingresses, b.name)
		}
		if b != nil {
			ingresses = append(ingresses, b)
		}
	}
	for _, b := range slices.Concat(sortBlocks(slices.Collect(maps.Values(s.chosen))), ingresses) {
		s.addDependencies(b)
	}
	if len(affected) == 0 || s.diagnostics.HasErrors() {
		return
	}
	services := slices.Collect(maps.Values(s.chosen))
	s.recordUndeployedChanges(s.keepDeployedValues(slices.Concat(services, ingresses)))
	s.writeModel(slices.Concat(sortBlocks(services), sortBlocks(ingresses)))
	s.Selected = affected

	// A later up without a checkout must find the services that are not deployed as it would have without the command.
	d := &s.project.deployed
	s.unapplied = slices.DeleteFunc(s.unapplied, func(name string) bool {
		return s.chosen[name] == nil && (d.Down || !slices.Contains(d.Unapplied, name))
	})
	for name, tag := range d.Builds {
		if s.awaitsUp(name) {
			s.builtTags[name] = tag
		}
	}
}

// awaitsUp reports whether a service that the last deployment knows was taken down, and stays so in the Surroundings m.
func (m *Model) awaitsUp(service string) bool {
	d := &m.project.deployed
	return m.tree.block("service", service) == nil && (d.Down || d.service(service) == nil)
}

// mayServeOneOff reports whether a deployed block is a volume that only a one-off command of a service outside the selection can have asked for. It
// stays, so that a deployment interrupts no such command.
func (s *blockSelector) mayServeOneOff(b *modelBlock) bool {
	hasOtherServices := len(s.Services)+len(s.project.spec.DisabledServices)+len(s.project.scaledToZero) > 0
	return hasOtherServices && b.tree.child("type").hasText("volume") && !isNeededBy(s.old.services, b.name)
}

func isNeededBy(blocks []*modelBlock, name string) bool {
	return slices.ContainsFunc(blocks, func(b *modelBlock) bool { return slices.Contains(b.needs, name) })
}

// asOneOffBlock returns a service's block without what lets clients reach it, so that a port which is in use elsewhere hinders no command.
// Its anonymous volumes are not those of the service.
func (t *translator) asOneOffBlock(own *modelBlock) *element {
	omitted := []string{"port", "health", "update", "on_demand", "aliases"}
	if t.Config.Service(own.name).IsImageServer() { // it cannot do without them, and its commands run in the deployed server anyway
		omitted = nil
	}
	if t.project.Selection.NoDeps {
		omitted = append(omitted, dependencyAttributes...)
	}
	block := own.tree.without(func(e *element) bool { // a volume block without from is the container's own
		return e.name == "from" && slices.ContainsFunc(e.texts(), volumes.IsAnonymousName)
	})
	block.body = slices.DeleteFunc(block.body, func(e *element) bool { return slices.Contains(omitted, e.name) })
	return block
}

// Complete returns the text of Surroundings, with the edits that Revise has announced, and its packages. uploaded has those of the translation.
func (m *Model) Complete(uploaded map[string]string) (text []byte, packages map[string]string) {
	packages = map[string]string{}
	for isDeployed, all := range map[bool]map[string]string{true: m.project.deployed.Packages, false: uploaded} {
		for key, id := range all {
			service, _ := config.SplitPackageKey(key)
			if block := m.tree.block("service", service); block != nil && (block.at == nil) == isDeployed || isDeployed && m.awaitsUp(service) {
				packages[key] = id
			}
		}
	}
	d := &m.project.deployed
	isNew := func(e *element) bool { return !slices.ContainsFunc(d.tree().body, e.equal) }
	if len(m.tree.body) == len(d.tree().body) && !slices.ContainsFunc(m.tree.body, isNew) { // another order of the blocks is not worth a deployment
		return []byte(d.Model), packages
	}
	text, _ = m.tree.format()
	return text, packages
}
