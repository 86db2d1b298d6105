package compose

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Selection says which services a deployment is about. The zero value is the whole project and nothing else.
//
// A cluster only knows whole models. So a deployment of some services takes their blocks from the new translation, and the blocks
// of all others from the deployed model.
type Selection struct {
	Services []string // as the user wrote them; none means all that are enabled
	NoDeps   bool     // their dependencies stay as they are, if those are deployed
	// KeepsOthers leaves the deployed services whose profile is not enabled, and KeepsOrphans those that the files lack.
	KeepsOthers, KeepsOrphans bool
}

// modelBlock is a service or an ingress of a translated model.
type modelBlock struct {
	name    string
	lines   []string
	origins []place  // of each line; nil in the deployed model
	needs   []string // services of the model
	// isComposeService is false for volumes and files. It is true for a database with replicas, although that is no container.
	isComposeService bool
	isDeployed       bool // it is from the deployed model
}

// modelBlocks is a translated model, in the order of its text.
type modelBlocks struct {
	head                modelBlock
	services, ingresses []*modelBlock
}

func blockNamed(all []*modelBlock, name string) *modelBlock {
	if i := slices.IndexFunc(all, func(b *modelBlock) bool { return b.name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// splitModel splits a model at the empty line that translator.block writes before each service and ingress.
func splitModel(text string, origins []place, m *config.Model) (out modelBlocks) {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	starts := map[int]*modelBlock{} // by the line before the header, counted from 0
	for _, s := range m.Services {
		if s.IsMirror() { // the parser adds it
			continue
		}
		b := &modelBlock{name: s.Name, needs: slices.Concat(slices.Collect(maps.Values(s.DependsOn)), s.Uses), isComposeService: s.HasImage()}
		starts[s.Range.Start.Line-2] = b
		if volume := s.DataVolume(); s.IsImageServer() && volume != "" { // the parser has merged the volume into the server
			b.needs = append(b.needs, volume)
			starts[slices.Index(lines, "service "+strconv.Quote(volume)+" {")-1] = &modelBlock{name: volume}
		}
	}
	isIngress := map[*modelBlock]bool{}
	for _, in := range m.Ingresses {
		b := &modelBlock{name: in.Name()}
		for _, backend := range in.Backends() {
			b.needs = append(b.needs, backend.Service)
		}
		starts[in.Range.Start.Line-2], isIngress[b] = b, true
	}
	current := &out.head
	for i, line := range lines {
		if b := starts[i]; isIngress[b] {
			current, out.ingresses = b, append(out.ingresses, b)
		} else if b != nil {
			current, out.services = b, append(out.services, b)
		}
		current.lines = append(current.lines, line)
		current.isDeployed = origins == nil
		if i < len(origins) {
			current.origins = append(current.origins, origins[i])
		}
	}
	return out
}

// selector chooses the blocks of the model for a Selection.
type selector struct {
	*translator
	Selection
	next, old modelBlocks
	chosen    map[string]*modelBlock // services, by name
}

// applySelection replaces the model by one that leaves the services outside the Selection as they are.
func (t *translator) applySelection() {
	s := &selector{translator: t, Selection: t.project.Selection, chosen: map[string]*modelBlock{}}
	if len(s.Services) == 0 && !s.KeepsOthers {
		return
	}
	s.next = splitModel(string(t.Source.Files[ModelFile]), t.origins, t.Config)
	s.old = t.deployedBlocks()
	s.chooseNamed()
	s.chooseUnchanged()
	ingresses := s.chooseIngresses()
	for _, name := range state.SortedKeys(s.chosen) {
		s.addNeeded(s.chosen[name])
	}
	for _, b := range ingresses {
		s.addNeeded(b)
	}
	services := slices.Collect(maps.Values(s.chosen))
	isAllNew := func(chosen, next []*modelBlock) bool {
		return len(chosen) == len(next) && !slices.ContainsFunc(chosen, func(b *modelBlock) bool { return b.isDeployed })
	}
	if t.diagnostics.HasErrors() || isAllNew(services, s.next.services) && isAllNew(ingresses, s.next.ingresses) {
		return
	}
	s.noteUnapplied()
	s.write(slices.Concat(inOrder(services), inOrder(ingresses)))
}

// inOrder sorts blocks as a whole translation has them, so that the same services give the same text however they were deployed.
func inOrder(blocks []*modelBlock) []*modelBlock {
	rank := map[bool]int{true: 0, false: 1}
	return slices.SortedFunc(slices.Values(blocks), func(a, b *modelBlock) int {
		return cmp.Or(rank[a.isComposeService]-rank[b.isComposeService], strings.Compare(a.name, b.name))
	})
}

// noteUnapplied finds the containers that the files describe otherwise than they will run.
func (s *selector) noteUnapplied() {
	for _, b := range s.next.services {
		if chosen := s.chosen[b.name]; b.isComposeService && (chosen == nil || !slices.Equal(chosen.lines, b.lines)) {
			s.unapplied = append(s.unapplied, b.name)
		}
	}
}

// isWithheld reports whether the stored files have changes of a container that their deployment has not applied. Somebody
// without a checkout applies those only by naming the container.
func (s *selector) isWithheld(name string) bool {
	d := &s.project.deployed
	return s.project.fromCluster && !d.Down && slices.Contains(d.Unapplied, name) && !s.isNamed(name)
}

// deployedBlocks returns the blocks of the services that run.
func (t *translator) deployedBlocks() modelBlocks {
	d := t.project.deployed
	if d.Model == "" || d.Down {
		return modelBlocks{}
	}
	m, diags := config.ParseKnown(state.Source{Files: map[string][]byte{ModelFile: []byte(d.Model)}})
	if diags.HasErrors() {
		t.fail(nil, "Deploy the whole Compose file with the command deploy.", "the deployed model cannot be read: %v", diags)
		return modelBlocks{}
	}
	old := splitModel(d.Model, nil, m)
	isUndeployed := func(name string) bool { return slices.Contains(d.Undeployed, name) }
	old.services = slices.DeleteFunc(old.services, func(b *modelBlock) bool { return isUndeployed(b.name) })
	old.ingresses = slices.DeleteFunc(old.ingresses, func(b *modelBlock) bool { return slices.ContainsFunc(b.needs, isUndeployed) })
	return old
}

// chooseNamed takes the selected services from the files, with their volumes, files and dependencies.
func (s *selector) chooseNamed() {
	var take func(b *modelBlock)
	take = func(b *modelBlock) {
		if s.chosen[b.name] != nil {
			return
		}
		s.chosen[b.name] = b
		for _, name := range b.needs {
			needed := blockNamed(s.next.services, name)
			if needed == nil {
				continue
			}
			if stays := needed.isComposeService && (s.NoDeps || s.isWithheld(name)) && blockNamed(s.old.services, name) != nil; !stays {
				take(needed)
			}
		}
	}
	for _, b := range s.next.services {
		switch {
		case !b.isComposeService || len(s.Services) > 0 && !s.isNamed(b.name):
		case s.isWithheld(b.name):
			s.add(config.SeverityWarning, config.Range{}, "To apply these changes, name the service in the command.", "the Compose files stored in the cluster have changes of "+b.name+" that were not deployed, so that service stays as it is")
		default:
			take(b)
		}
	}
	for _, name := range s.Services {
		if s.chosen[modelName(name)] == nil && !slices.Contains(s.project.withoutReplicas, modelName(name)) {
			known := s.project.spec.ServiceNames()
			s.fail(place{"services"}, cmp.Or(config.Suggestion(name, known), "The project has "+strings.Join(known, ", ")+"."), "the project has no service %s", strconv.Quote(name))
		}
	}
}

func (s *selector) isNamed(name string) bool {
	return slices.ContainsFunc(s.Services, func(given string) bool { return modelName(given) == name })
}

// chooseUnchanged takes the containers that stay as they are from the deployed model.
func (s *selector) chooseUnchanged() {
	inFiles := slices.Clone(s.project.withoutReplicas)
	for name := range s.project.spec.AllServices() {
		inFiles = append(inFiles, modelName(name))
	}
	var orphans []string
	for _, b := range s.old.services {
		isScaledToZero := slices.Contains(s.project.withoutReplicas, b.name) && (len(s.Services) == 0 || s.isNamed(b.name))
		switch {
		case !b.isComposeService || s.chosen[b.name] != nil || isScaledToZero:
		case slices.Contains(inFiles, b.name):
			s.chosen[b.name] = b
		case s.KeepsOrphans:
			s.chosen[b.name] = b
			orphans = append(orphans, b.name)
		}
	}
	if len(orphans) > 0 {
		s.add(config.SeverityWarning, config.Range{}, "To stop these services, add --remove-orphans.", "these services are no longer in the Compose file, and keep running: "+strings.Join(orphans, ", "))
	}
}

// chooseIngresses takes an ingress from the files if it leads to a selected container, or did so before.
func (s *selector) chooseIngresses() (chosen []*modelBlock) {
	leadsTo := func(b *modelBlock, deployed bool) bool {
		return b != nil && slices.ContainsFunc(b.needs, func(name string) bool {
			to := s.chosen[name]
			return to != nil && to.isComposeService && to.isDeployed == deployed
		})
	}
	isLeftOut := func(name string) bool {
		old := blockNamed(s.old.services, name)
		return old != nil && old.isComposeService && s.chosen[name] == nil
	}
	for _, b := range s.next.ingresses {
		owner := b.origins[0] // services.NAME, and so on
		isOwned := len(owner) > 1 && s.chosen[modelName(owner[1])] != nil && !s.chosen[modelName(owner[1])].isDeployed
		if isOwned || leadsTo(b, false) || leadsTo(blockNamed(s.old.ingresses, b.name), false) {
			chosen = append(chosen, b)
		}
	}
	for _, b := range s.old.ingresses {
		stays := len(s.Services) > 0 || leadsTo(b, true)
		if stays && blockNamed(chosen, b.name) == nil && !leadsTo(b, false) && !slices.ContainsFunc(b.needs, isLeftOut) {
			chosen = append(chosen, b)
		}
	}
	return chosen
}

// addNeeded adds what a block needs and the model still lacks. What is deployed stays as it is, unless only new blocks need it.
func (s *selector) addNeeded(b *modelBlock) {
	for _, name := range b.needs {
		next, old := blockNamed(s.next.services, name), blockNamed(s.old.services, name)
		needed := cmp.Or(next, old)
		if b.isDeployed {
			needed = cmp.Or(old, next)
		}
		if s.chosen[name] == nil && needed != nil {
			s.chosen[name] = needed
			s.addNeeded(needed)
		}
	}
}

// write makes the model of these blocks, and drops what the translation has noted for the others.
func (s *selector) write(blocks []*modelBlock) {
	s.text.Reset()
	s.origins = nil
	var fromFiles strings.Builder
	for _, b := range append([]*modelBlock{&s.next.head}, blocks...) {
		for i, line := range b.lines {
			if b.isDeployed {
				s.line(nil, line)
				continue
			}
			s.line(b.origins[i], line)
			fromFiles.WriteString(line + "\n")
		}
	}
	usedSecrets := secretsIn(fromFiles.String())
	isOther := func(name string) bool { return s.chosen[name] == nil || s.chosen[name].isDeployed }
	maps.DeleteFunc(s.Secrets, func(name, _ string) bool { return !usedSecrets[name] })
	maps.DeleteFunc(s.Data, func(name string, _ Data) bool { return isOther(name) })
	maps.DeleteFunc(s.builtTags, func(name, _ string) bool { return isOther(name) })
	s.KeptBuilds = slices.DeleteFunc(s.KeptBuilds, func(name string) bool { return isOther(modelName(name)) })
	for _, name := range state.SortedKeys(s.chosen) {
		switch b := s.chosen[name]; {
		case b.isDeployed:
			s.keepPackages(name)
			if tag := s.project.deployed.Builds[name]; tag != "" {
				s.builtTags[name] = tag
			}
		case b.isComposeService:
			s.Selected = append(s.Selected, name)
		}
	}
	warnings := len(s.diagnostics)
	if s.parse(); !s.diagnostics.HasErrors() {
		s.diagnostics = s.diagnostics[:warnings] // the first parse has given those of the new blocks
	}
}

var anySecret = pattern(`\bsecret\.([\w-]+)`)

// secretsIn returns the set of secrets that a part of a model refers to.
func secretsIn(text string) map[string]bool {
	names := map[string]bool{}
	for _, found := range anySecret().FindAllStringSubmatch(text, -1) {
		names[found[1]] = true
	}
	return names
}
