package compose

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// definitionDigest identifies what the Compose files say about a service's containers. It does not depend on the translator, or on the checkout's place.
type definitionDigest string

// digestDefinition leaves out what can change while a container keeps running. It also leaves out all values that become secrets, so that nobody can
// test a guess against the digest.
func digestDefinition(s types.ServiceConfig) definitionDigest {
	own, _ := s.Extensions[extensionKey].(map[string]any)
	hasIngress := own["ingress"] != nil || len(readTraefikLabels(&s).routers) > 0
	variables, words := state.SortedKeys(s.Environment), []int{len(s.Entrypoint), len(s.Command)}
	s.Environment, s.EnvFiles, s.Entrypoint, s.Command = nil, nil, nil, nil
	s.Build, s.PullPolicy, s.PullRefreshAfter, s.DependsOn, s.Networks = nil, "", "", nil, nil
	s.Labels, s.LabelFiles, s.Annotations, s.Logging, s.LogOpt = nil, nil, nil, nil, nil
	if s.HealthCheck != nil {
		s.HealthCheck, words = new(*s.HealthCheck), append(words, len(s.HealthCheck.Test))
		s.HealthCheck.Test = nil
	}
	s.Volumes = slices.Clone(s.Volumes)
	for i, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			s.Volumes[i].Source = ""
		}
	}
	var deploy types.DeployConfig
	if s.Deploy != nil {
		deploy.Resources, deploy.RestartPolicy = s.Deploy.Resources, s.Deploy.RestartPolicy
	}
	text, _ := json.Marshal([]any{s.ContainerSpec, s.WorkloadSpec, s.Restart, deploy, hasIngress, variables, words}) // cannot fail for plain data
	sum := sha256.Sum256(text)
	return definitionDigest(hex.EncodeToString(sum[:12]))
}

// isUnchanged reports whether a service is deployed with the definition that it has now, and the command does not recreate it. Such a service
// keeps the defaults and optional settings that it has, because others would replace its container.
func (t *translator) isUnchanged(s *service) bool {
	p := t.project
	if p.deployed.service(s.name) == nil || p.Selection.Recreates && p.Selection.includes(s.name) {
		return false
	}
	deployed, isKnown := p.deployed.Definitions[s.name]
	if !isKnown { // releases up to fd2b74a5 stored only the files, and the first ones not even those
		stored, err := p.storedProject()
		if err != nil {
			t.addError(nil, "Try again.", "the Compose files of generation %d cannot be read: %v", p.deployed.Generation, err)
		}
		if stored != nil && !slices.Contains(p.deployed.Unapplied, s.name) {
			deployed, isKnown = stored.definitions[s.name]
		}
	}
	return !isKnown || deployed == p.definitions[s.name]
}

// deployedDefinitions returns the digests of the services as this model deploys them: those that it takes from the deployed model keep theirs.
func (m *Model) deployedDefinitions() map[string]definitionDigest {
	all := map[string]definitionDigest{}
	for _, block := range m.tree.all("service") {
		digest := m.project.definitions[block.label]
		if block.at == nil {
			digest = m.project.deployed.Definitions[block.label]
		}
		if digest != "" {
			all[block.label] = digest
		}
	}
	return all
}
