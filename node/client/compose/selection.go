package compose

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// Selection says which services a deployment changes. The zero value deploys the whole project, and keeps no other service.
//
// A cluster accepts only whole models. So a partial deployment takes the selected services' blocks from the new translation, and all other blocks
// from the deployed model.
type Selection struct {
	Services []string // the selected services, as the user typed their names; empty means all enabled services
	NoDeps   bool     // leave the dependencies of Services unchanged, if they are already deployed
	// KeepsOthers keeps deployed services whose profile is not enabled. KeepsOrphans keeps deployed services that the files no longer have.
	KeepsOthers, KeepsOrphans bool
	// Recreates says that the selected services get new containers anyway. So they get the optional settings that the nodes allow; see access.go.
	Recreates bool
	// NoRecreate leaves the selected services that are deployed as they are, except for their numbers of containers.
	NoRecreate bool
	// AbortsOnExit says that the first exit ends the command, so no restart policy is implied. The service ExitCodeFrom is not restarted at all.
	AbortsOnExit bool
	ExitCodeFrom string
}

// includes reports whether the command is about a service, and not only about those that depend on it.
func (s Selection) includes(name string) bool {
	return len(s.Services) == 0 || s.isNamedOnCommandLine(name)
}

type modelBlock struct {
	tree  *element
	name  string
	needs []string // the names of the model's services that this block refers to
	// isComposeService is true for the block of a Compose service (even a replicated database), and false for volumes and files.
	isComposeService bool
	isDeployed       bool // the block comes from the deployed model, not from the new translation
	isSelected       bool // the command is about this service
}

// modelBlocks has the top-level blocks of a model, in their original order.
type modelBlocks struct{ services, ingresses []*modelBlock }

func findBlockByName(all []*modelBlock, name string) *modelBlock {
	if i := slices.IndexFunc(all, func(b *modelBlock) bool { return b.name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// blocksOf returns the blocks of a model's tree. m is the same model, parsed, and says what each block needs.
func blocksOf(tree *element, m *config.Model, isDeployed bool) (out modelBlocks) {
	for _, e := range tree.all("service") {
		if hostPathOfBlock(e) != "" { // writeHostPathVolumes derives these from the chosen blocks
			continue
		}
		b := &modelBlock{tree: e, name: e.label, isDeployed: isDeployed}
		if s := m.Service(e.label); s != nil { // the parser has merged the data volume of a database server into that server's service
			b.needs, b.isComposeService = slices.Concat(slices.Collect(maps.Values(s.DependsOn)), s.Uses, s.ActivatesAfter), s.HasImage()
			if s.IsImageServer() && s.DataVolume() != "" {
				b.needs = append(b.needs, s.DataVolume())
			}
		}
		out.services = append(out.services, b)
	}
	written := tree.all("ingress")
	for i, in := range slices.SortedFunc(slices.Values(m.Ingresses), func(a, b config.Ingress) int { return a.Range.Start.Byte - b.Range.Start.Byte }) {
		b := &modelBlock{tree: written[i], name: in.Name(), isDeployed: isDeployed, needs: slices.Clone(in.BelongsTo)}
		for _, backend := range in.Backends() {
			b.needs = append(b.needs, backend.Service)
		}
		out.ingresses = append(out.ingresses, b)
	}
	return out
}

// blockSelector combines blocks of the new and the deployed model according to a Selection.
type blockSelector struct {
	*translator
	Selection
	next, old modelBlocks
	chosen    map[string]*modelBlock // the service blocks chosen so far, by name
}

// applySelection rewrites the model so that the services outside the Selection stay as they are deployed.
func (t *translator) applySelection() {
	if t.project.oneOff != nil {
		t.selectForOneOff()
		return
	}
	s := &blockSelector{translator: t, Selection: t.project.Selection, chosen: map[string]*modelBlock{}}
	if len(s.Services) == 0 && !s.KeepsOthers && !s.NoRecreate {
		return
	}
	s.next = blocksOf(t.tree, t.Config, false)
	s.old = t.deployedBlocks()
	s.chooseSelectedServices()
	s.chooseUnchangedServices()
	s.refuseScaleOfOtherServices()
	s.detachFromAbsentServices()
	ingresses := s.renewLabelIngresses(s.chooseIngresses())
	for _, name := range state.SortedKeys(s.chosen) {
		s.addDependencies(s.chosen[name])
	}
	for _, b := range ingresses {
		s.addDependencies(b)
	}
	services := slices.Collect(maps.Values(s.chosen))
	isAllNew := func(chosen, next []*modelBlock) bool {
		return len(chosen) == len(next) && !slices.ContainsFunc(chosen, func(b *modelBlock) bool { return b.isDeployed })
	}
	if t.diagnostics.HasErrors() || len(services) > 0 && isAllNew(services, s.next.services) && isAllNew(ingresses, s.next.ingresses) {
		return
	}
	s.recordUndeployedChanges(s.keepDeployedValues(slices.Concat(services, ingresses)))
	if s.refuseMixedVersions(); !t.diagnostics.HasErrors() {
		s.writeModel(slices.Concat(sortBlocks(services), sortBlocks(ingresses)))
	}
}

// sortBlocks puts blocks in the order of a full translation, so that partial and full deployments of the same services give the same text.
func sortBlocks(blocks []*modelBlock) []*modelBlock {
	rank := map[bool]int{true: 0, false: 1}
	return slices.SortedFunc(slices.Values(blocks), func(a, b *modelBlock) int {
		return cmp.Or(rank[a.isComposeService]-rank[b.isComposeService], strings.Compare(a.name, b.name))
	})
}

// keepDeployedValues makes the services outside the selection keep the versions of the secrets that this deployment changes for others. It returns
// the present versions of their secrets that have other values in the project.
func (s *blockSelector) keepDeployedValues(blocks []*modelBlock) (differing map[string]uint64) {
	kept, changed := &element{}, &element{}
	for _, b := range blocks {
		if b.isDeployed {
			kept.body = append(kept.body, b.tree)
		} else {
			changed.body = append(changed.body, b.tree)
		}
	}
	values, isKept, isSet := maps.Clone(s.Secrets), kept.secrets(), changed.secrets()
	if maps.DeleteFunc(values, func(name, _ string) bool { return !isKept[name] }); len(values) == 0 || s.project.deployed.Differing == nil {
		return nil
	}
	differing, err := s.project.deployed.Differing(values)
	if err != nil {
		s.addError(nil, "Try again.", "the variables cannot be compared with the deployed ones: %v", err)
	}
	for _, b := range blocks {
		for _, name := range state.SortedKeys(b.tree.secrets()) {
			if b.isDeployed && b.isComposeService && isSet[name] && differing[name] != 0 {
				b.tree = withSecretVersion(b.tree, name, differing[name])
			}
		}
	}
	return differing
}

// withSecretVersion returns a copy of a service's block that keeps this version of a secret, unless it keeps an earlier one already.
func withSecretVersion(service *element, name string, version uint64) *element {
	service = service.without(func(*element) bool { return false })
	run, key := service.child("run"), hcltext.Quote(name)
	if run.child("secret_versions") == nil {
		run.body = append(run.body, &element{name: "secret_versions", isMap: true})
	}
	if versions := run.child("secret_versions"); versions.child(key) == nil {
		versions.body = append(versions.body, &element{name: key, value: hclExpression(strconv.FormatUint(version, 10))})
	}
	return service
}

// recordUndeployedChanges records the services whose definition in the Compose files differs from the one that will be deployed. differing
// has the secrets whose values do.
func (s *blockSelector) recordUndeployedChanges(differing map[string]uint64) {
	for _, b := range s.next.services {
		chosen := s.chosen[b.name]
		hasOldValue := chosen != nil && chosen.isDeployed && slices.ContainsFunc(state.SortedKeys(chosen.tree.secrets()), func(name string) bool { return differing[name] != 0 })
		if b.isComposeService && (chosen == nil || hasOldValue || !withCommandInEntrypoint(chosen.tree).equal(withCommandInEntrypoint(b.tree))) {
			s.unapplied = append(s.unapplied, b.name)
		}
	}
}

// hasUndeployedStoredChanges reports whether the files stored in the cluster have undeployed changes to a service, which must stay undeployed. A user without
// a checkout applies such changes only by naming the service.
func (s *blockSelector) hasUndeployedStoredChanges(name string) bool {
	d := &s.project.deployed
	return s.project.fromCluster && !d.Down && slices.Contains(d.Unapplied, name) && !s.isNamedOnCommandLine(name)
}

func (t *translator) deployedBlocks() modelBlocks {
	d := &t.project.deployed
	if d.Model == "" || d.Down {
		return modelBlocks{}
	}
	m, diags := d.config()
	if diags.HasErrors() {
		t.addError(nil, "Deploy the whole Compose file with the command deploy.", "the deployed model cannot be read: %v", diags)
		return modelBlocks{}
	}
	old := blocksOf(d.tree(), m, true)
	isUndeployed := func(name string) bool { return slices.Contains(d.Undeployed, name) }
	old.services = slices.DeleteFunc(old.services, func(b *modelBlock) bool { return isUndeployed(b.name) })
	old.ingresses = slices.DeleteFunc(old.ingresses, func(b *modelBlock) bool { return slices.ContainsFunc(b.needs, isUndeployed) })
	return old
}

// chooseSelectedServices takes the selected services from the new translation, with their volumes, files and dependencies.
func (s *blockSelector) chooseSelectedServices() {
	var take func(b *modelBlock)
	take = func(b *modelBlock) {
		if s.chosen[b.name] != nil {
			return
		}
		chosen := s.blockToDeploy(b)
		s.chosen[b.name], chosen.isSelected = chosen, true
		for _, name := range b.needs {
			needed := findBlockByName(s.next.services, name)
			if needed == nil || chosen.isDeployed && !needed.isComposeService {
				continue
			}
			isDeployed, sharesNetwork := findBlockByName(s.old.services, name) != nil, chosen.tree.child("run").child("network_of").hasText(name)
			stays := isDeployed && s.hasUndeployedStoredChanges(name) || s.NoDeps && (isDeployed || !sharesNetwork)
			if !needed.isComposeService || !stays {
				take(needed)
			}
		}
	}
	for _, b := range s.next.services {
		switch {
		case !b.isComposeService || !s.includes(b.name):
		case s.hasUndeployedStoredChanges(b.name):
			s.addDiagnostic(config.SeverityWarning, config.Range{}, "To apply these changes, name the service in the command.", "the Compose files stored in the cluster have changes of "+b.name+" that were not deployed, so that service stays as it is")
		default:
			take(b)
		}
	}
	for _, absent := range s.project.scaledToZero { // as in Docker, its dependencies start all the same
		for name := range absent.DependsOn {
			if b := findBlockByName(s.next.services, toValidModelName(name)); b != nil && !s.NoDeps && s.scalesToZero(toValidModelName(absent.Name)) {
				take(b)
			}
		}
	}
	for _, name := range s.Services {
		if s.chosen[toValidModelName(name)] == nil && !slices.Contains(s.project.withoutReplicas, toValidModelName(name)) {
			s.addUnknownServiceError(name, s.project.spec.ServiceNames())
		}
	}
}

// blockToDeploy returns the block of a selected service, given its block in the new translation.
func (s *blockSelector) blockToDeploy(next *modelBlock) *modelBlock {
	old := findBlockByName(s.old.services, next.name)
	if !s.NoRecreate || old == nil || !old.isComposeService {
		return next
	}
	kept := *old
	switch {
	case countOf(old.tree).equal(countOf(next.tree)):
	case !addsContainers(old.tree, next.tree):
		kept.tree = withCountOf(old.tree, next.tree)
	default:
		s.Enlarged = append(s.Enlarged, old.name)
		if s.knowsImages && s.withoutCount(old.tree).equal(s.withoutCount(next.tree)) {
			kept.tree, kept.needs = next.tree, next.needs
		}
	}
	return &kept
}

// refuseMixedVersions refuses --no-recreate where Docker would run containers of a service's new definition beside its old ones. A definition
// includes what its image adds, so the first translation cannot tell.
func (s *blockSelector) refuseMixedVersions() {
	for _, name := range s.Enlarged {
		if s.knowsImages && slices.Contains(s.unapplied, name) {
			s.addError(nil, MixedVersionsHint, "%s cannot be scaled without new containers, because its definition has changed as well", name)
		}
	}
}

// MixedVersionsHint says what to do instead of scaling a changed service with --no-recreate.
const MixedVersionsHint = "Leave out --no-recreate. An update starts the new container before it stops the old one, if that is safe."

func (s Selection) isNamedOnCommandLine(name string) bool {
	return slices.ContainsFunc(s.Services, func(given string) bool { return toValidModelName(given) == name })
}

// chooseUnchangedServices takes the blocks of the services that stay unchanged from the deployed model.
func (s *blockSelector) chooseUnchangedServices() {
	var orphans []string
	for _, b := range s.old.services {
		switch {
		case s.chosen[b.name] == nil && (s.mayServeOneOff(b) || slices.Contains(s.project.deployed.OneOffVolumes, b.name)):
			s.chosen[b.name] = b
		case !b.isComposeService || s.chosen[b.name] != nil || s.scalesToZero(b.name):
		case s.project.declaresService(b.name):
			s.chosen[b.name] = b
		case s.KeepsOrphans:
			s.chosen[b.name] = b
			orphans = append(orphans, b.name)
		}
	}
	if len(orphans) > 0 {
		s.addDiagnostic(config.SeverityWarning, config.Range{}, "To stop these services, add --remove-orphans.", "these services are no longer in the Compose file, and keep running: "+strings.Join(orphans, ", "))
	}
}

// chooseIngresses takes an ingress from the new translation if it routes, or used to route, to a selected service. Others stay as deployed.
func (s *blockSelector) chooseIngresses() (chosen []*modelBlock) {
	leadsTo := func(b *modelBlock, deployed bool) bool {
		return b != nil && slices.ContainsFunc(b.needs, func(name string) bool {
			to := s.chosen[name]
			return to != nil && to.isComposeService && to.isDeployed == deployed
		})
	}
	isLeftOut := func(name string) bool {
		old := findBlockByName(s.old.services, name)
		return old != nil && old.isComposeService && s.chosen[name] == nil
	}
	for _, b := range s.next.ingresses {
		owner := b.tree.at // the key path of the service that declares the ingress, starting with services.NAME
		isOwned := len(owner) > 1 && s.chosen[toValidModelName(owner[1])] != nil && !s.chosen[toValidModelName(owner[1])].isDeployed
		if isOwned || leadsTo(b, false) || leadsTo(findBlockByName(s.old.ingresses, b.name), false) {
			chosen = append(chosen, b)
		}
	}
	for _, b := range s.old.ingresses {
		stays := len(s.Services) > 0 || leadsTo(b, true)
		if stays && findBlockByName(chosen, b.name) == nil && !leadsTo(b, false) && !slices.ContainsFunc(b.needs, isLeftOut) {
			chosen = append(chosen, b)
		}
	}
	return chosen
}

// addDependencies adds the missing services that b needs. It prefers their deployed blocks if b is deployed, and their new blocks otherwise.
func (s *blockSelector) addDependencies(b *modelBlock) {
	for _, name := range b.needs {
		next, old := findBlockByName(s.next.services, name), findBlockByName(s.old.services, name)
		needed := cmp.Or(next, old)
		if b.isDeployed {
			needed = cmp.Or(old, next)
		}
		if s.chosen[name] == nil && needed != nil {
			s.chosen[name] = needed
			s.addDependencies(needed)
		}
	}
}

// writeModel rebuilds the model from blocks, and drops the secrets, data and builds that were recorded for services outside the selection.
func (s *blockSelector) writeModel(blocks []*modelBlock) {
	d := &s.project.deployed
	fromFiles, labelHosts := &element{}, map[bool][]string{false: s.labelHosts, true: d.LabelHosts}
	s.tree, s.labelHosts = &element{body: slices.Concat(s.tree.all("system"), s.tree.all(keyPreviews))}, nil
	for _, b := range blocks {
		if s.tree.body = append(s.tree.body, b.tree); !b.isDeployed {
			fromFiles.body = append(fromFiles.body, b.tree)
		} else if d.Translation != nil && d.Translation.PrivateNetworks {
			s.Translation.PrivateNetworks = true
		}
		if b.tree.name == "ingress" && slices.Contains(labelHosts[b.isDeployed], b.tree.label) {
			s.labelHosts = append(s.labelHosts, b.tree.label)
		}
	}
	usedSecrets := fromFiles.secrets()
	isOther := func(name string) bool { return s.chosen[name] == nil || s.chosen[name].isDeployed }
	maps.DeleteFunc(s.Secrets, func(name, _ string) bool { return !usedSecrets[name] })
	maps.DeleteFunc(s.Data, func(name string, _ Data) bool { return isOther(name) })
	maps.DeleteFunc(s.builtTags, func(name, _ string) bool { return isOther(name) })
	s.KeptBuilds = slices.DeleteFunc(s.KeptBuilds, func(name string) bool { return isOther(toValidModelName(name)) })
	for _, name := range state.SortedKeys(s.chosen) {
		b := s.chosen[name]
		if b.isDeployed {
			s.keepDeployedPackages(name)
			if tag := d.Builds[name]; tag != "" {
				s.builtTags[name] = tag
			}
		}
		if b.isComposeService && (b.isSelected || !b.isDeployed) {
			s.Selected = append(s.Selected, name)
		}
	}
	s.Selected = append(s.Selected, slices.DeleteFunc(slices.Clone(s.project.withoutReplicas), func(name string) bool { return !s.scalesToZero(name) })...)
	warnings := len(s.diagnostics)
	if s.parseModel(); !s.diagnostics.HasErrors() {
		s.diagnostics = s.diagnostics[:warnings] // drop the second parse's warnings: the first parse has already reported those of the new blocks
	}
}
