package change

import (
	"bytes"
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// Project asks the leader, because only the leader surely has the managers' keys and the newest deployment. Without a
// quorum, a manager answers from its own State.
func (n *Deployer) Project(ctx context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	req.System = cluster.SystemOf(req.System)
	out, err := rpc.OnLeader(ctx, callProject, n.Cluster.All, req, n.readComposeProject)
	if api.CodeOf(err) == api.CodeNoQuorum {
		if local, localErr := n.readComposeProject(ctx, req); localErr == nil {
			return local, nil
		}
	}
	return out, err
}

// ProjectOutline and compareDeployment let a client deploy without receiving a secret or the stored files. So the routes that do return those
// appear in the audit log only when somebody has really read them.
func (n *Deployer) ProjectOutline(ctx context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	s, system := n.Cluster.State(), cluster.SystemOf(req.System)
	out, err := n.Project(ctx, req)
	if api.CodeOf(err) == api.CodeNotFound { // s was read first, so a project that is deployed meanwhile outdates this answer
		out, err = api.DeployedProject{System: system, Intent: s.Systems.At(system).Intent, Translation: &api.Translation{}, Nodes: containerRights(s, system)}, nil
	}
	if out.Project = out.Project.Outline(); err == nil && out.Source == nil {
		out.Source, err = describeCopySource(s, system, req.CopyOf)
	}
	return out, err
}

func (n *Deployer) readComposeProject(_ context.Context, req api.ProjectRequest) (api.DeployedProject, error) {
	s := n.Cluster.State()
	in, _ := query.LastModel(s, req.System)
	missing := fmt.Sprintf("no Compose project was deployed as system %s", req.System)
	if req.Generation != 0 {
		g, _ := s.Generation(req.System, req.Generation)
		in, _ = s.Intent(req.System, g.Intent)
		missing = fmt.Sprintf("system %s has no Compose project of generation %d", req.System, req.Generation)
	}
	if !query.IsComposeProject(in.Source) {
		return api.DeployedProject{}, &api.Error{Code: api.CodeNotFound, Message: missing, Hint: "See isonomia history."}
	}
	newest, _ := s.Intent(req.System, s.Systems.At(req.System).Intent)
	project, err := n.Vault.OpenProject(req.System, in.Source.Project)
	source, _ := describeCopySource(s, req.System, "") // only a new source can be refused
	format := query.FormatOf(in.Source)
	translation := &api.Translation{TraefikLabels: format.TraefikLabels == state.TraefikLabelsApply, PrivateNetworks: format.FirstTranslation}
	return api.DeployedProject{System: req.System, Generation: in.Last, Intent: newest.Number, At: in.At, By: in.By, Project: project, Undeployed: in.Excluded,
		Model: string(in.Source.Files[api.ComposeModelFile]), Packages: in.Packages, Down: len(newest.Source.Files) == 0, Source: source,
		IsTemporary: s.Previews.At(req.System).IsTemporary(),
		Labels:      view.Labels(s, req.System).Services, Translation: translation, Nodes: containerRights(s, req.System), OneOffVolumes: oneOffVolumes(s, req.System)}, err
}

func oneOffVolumes(s *state.State, system string) (names []string) {
	for r := range s.OpenOneOffs("") {
		for _, b := range r.Spec.Launch.Binds.List() {
			if r.System == system && b.Shared != "" {
				names = append(names, b.Shared)
			}
		}
	}
	return names
}

// containerRights returns the devices and privileges that each node of a system grants to containers.
func containerRights(s *state.State, system string) (all []api.ContainerRights) {
	for id, n := range s.Nodes.All() {
		if s.IsMember(id) && n.Accepts(system) {
			allowed := rights.Announced(n.Attributes)
			all = append(all, api.ContainerRights{Node: n.Name, Devices: allowed.Devices, HostNetwork: allowed.HostNetwork, Privileged: allowed.Privileged})
		}
	}
	return all
}

// modelSourceOfRequest returns the source files of a deploy request, without the Compose project, which only the leader can encrypt.
func modelSourceOfRequest(s *state.State, system string, req api.PlanRequest) (state.Source, error) {
	source := state.Source{Files: req.Files}
	const maxName, maxDigest = 1024, 256
	given := map[string]state.ImageVersion{}
	for key, v := range req.Images {
		if len(v.Name) > maxName || len(v.Digest) > maxDigest || len(v.Version) > image.MaxVersion {
			return source, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the name, digest or version of the image of %.80q is too long", key)}
		}
		given[key] = state.ImageVersion(v)
	}
	var err error
	if source.Format, err = formatOfRequest(req); err != nil {
		return source, err
	}
	source.Labels = labelsWithinLimits(req.Labels)
	if len(given) > 0 { // a client of an earlier release sends no image versions; the image names then come from the model
		source.Images = plan.CompleteImages(s, system, req.Packages, given)
	}
	return source, nil
}

// formatOfRequest returns the format that a request states. The name of a file says nothing, because an HCL model may have any.
func formatOfRequest(req api.PlanRequest) (state.SourceFormat, error) {
	_, hasTranslation := req.Files[api.ComposeModelFile]
	switch {
	case req.Language == "" && hasTranslation:
		return state.SourceFormat{}, &api.Error{Code: api.CodeConflict, Message: "this Compose project was translated by an older isonomia command, whose translation can expose sites and lose data",
			Hint: "Install the cluster's version of isonomia on this machine. isonomia members shows that version. If " + api.ComposeModelFile + " is your own HCL file, rename it, or state the language in the request."}
	case req.Language == string(state.LanguageCompose) && hasTranslation:
		given := cmp.Or(req.Translation, &api.Translation{})
		format := state.SourceFormat{Language: state.LanguageCompose, FirstTranslation: given.PrivateNetworks, TraefikLabels: state.TraefikLabelsIgnored}
		if given.TraefikLabels {
			format.TraefikLabels = state.TraefikLabelsApply
		}
		return format, nil
	case req.Language == "" || req.Language == string(state.LanguageHCL):
		return state.SourceFormat{Language: state.LanguageHCL}, nil
	}
	return state.SourceFormat{}, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the language must be %q, or %q with a file %s, but is %.40q", state.LanguageHCL, state.LanguageCompose, api.ComposeModelFile, req.Language)}
}

// updateComposeProject stores the Compose files of a deploy that changes nothing else. It works only on the leader.
func (n *Deployer) updateComposeProject(ctx context.Context, s *state.State, req Submission, source state.Source) error {
	if source.Format.Language != state.LanguageCompose {
		return nil
	}
	system := cluster.SystemOf(req.System)
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	sealed, err := n.sealProjectIfChanged(s, in, req.Project)
	if err != nil || bytes.Equal(sealed, in.Source.Project) && maps.Equal(source.VolumeNames, in.Source.VolumeNames) {
		return err
	}
	update := state.SetProject{System: system, Intent: in.Number, Project: sealed, Images: source.Images, Labels: source.Labels, VolumeNames: source.VolumeNames,
		Format: source.Format, Declared: source.Declared}
	res, err := n.proposeAll(ctx, []state.Command{update})
	if err != nil {
		return err
	}
	return res.Err()
}

// sealProjectIfChanged returns a deployment's encrypted project as it is stored, unless a different project is given.
func (n *Deployer) sealProjectIfChanged(s *state.State, in state.Intent, given *api.Project) ([]byte, error) {
	if given == nil {
		return in.Source.Project, nil
	}
	stored, err := n.Vault.OpenProject(in.System, in.Source.Project)
	if err != nil || IsSameProject(stored, given) {
		return in.Source.Project, err
	}
	return n.Vault.SealProject(s, in.System, given)
}

// IsSameProject compares in constant time, because a project may contain secrets.
func IsSameProject(a, b *api.Project) bool {
	x, _ := json.Marshal(a) // plain data always encodes
	y, _ := json.Marshal(b)
	return subtle.ConstantTimeCompare(x, y) == 1
}

// Labels (services' display names) are cosmetic, so those beyond these limits are dropped instead of failing the deployment.
const (
	maxLabels     = 256
	maxLabelBytes = 200
)

func labelsWithinLimits(requested map[string]string) (labels map[string]string) {
	for _, service := range state.SortedKeys(requested) {
		if len(labels) == maxLabels || len(service) > state.MaxNameLength || len(requested[service]) > maxLabelBytes {
			continue
		}
		if labels == nil {
			labels = map[string]string{}
		}
		labels[service] = requested[service]
	}
	return labels
}
