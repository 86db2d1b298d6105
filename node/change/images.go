package change

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/content"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// Images looks up the images that systems have deployed.
type Images struct{ Content *content.Store }

// Find returns the parts of an image that the cluster has. It looks for a deployed image also in the other visible systems.
func (n *Images) Find(ctx context.Context, s *state.State, req api.ImageRequest, visible func(system string) bool) api.ImageReply {
	out, intents := api.ImageReply{}, deploymentsOfSystem(s, req.System)
	if len(intents) > 0 {
		if pkg := intents[0].Packages[config.PackageKey(req.Service, req.Platform)]; pkg != "" && n.isFlatImage(ctx, pkg) {
			out.Flat = pkg
		}
	}
	// Only the uploading client has checked a layer against its digest, so reuse only layers that this system's own deployers uploaded.
	if len(req.Layers) > 0 {
		var pkgs []string
		for _, in := range intents {
			pkgs = slices.AppendSeq(pkgs, maps.Values(in.Packages))
		}
		slices.Sort(pkgs)
		out.Layers = n.Content.FindLayers(ctx, slices.Compact(pkgs), req.Layers)
	}
	hasTree := func(in state.Intent) bool {
		return slices.Contains(slices.Collect(maps.Values(in.Packages)), req.Tree)
	}
	if req.Tree != "" && slices.ContainsFunc(intents, hasTree) {
		out.Deployed = n.describeDeployedImage(ctx, req.System, req.Tree)
	}
	if req.Reference == "" {
		return out
	}
	intents = slices.DeleteFunc(intents, func(in state.Intent) bool { return in.Outcome == state.RolledBack || in.Outcome == state.Aborted }) // its tag may have a fix now
	if newest, ok := s.Intent(req.System, s.Systems.At(req.System).Intent); ok && !newest.Outcome.Final() {
		intents = append([]state.Intent{newest}, intents...) // prefer the running deployment's image, or a second deploy would undo the update that is under way
	}
	for system := range s.Systems.All() {
		if system != req.System && visible(system) {
			others := deploymentsOfSystem(s, system)
			intents = append(intents, others[:min(len(others), 1)]...)
		}
	}
	for _, in := range intents {
		if out.Deployed = n.deployedImage(ctx, s, in, req); out.Deployed != nil {
			break
		}
	}
	return out
}

// deploymentsOfSystem returns a system's deployments (intents): the last successful one, then the others, newest first.
func deploymentsOfSystem(s *state.State, system string) (all []state.Intent) {
	settled := s.Systems.At(system).Settled
	for _, in := range s.Intents.All() {
		if in.System == system && in.Number != settled {
			all = append(all, in)
		}
	}
	if in, ok := s.Intent(system, settled); ok {
		all = append(all, in)
	}
	slices.Reverse(all)
	return all
}

// deployedImage returns the image of a deployment (intent) that has the requested name or digest, or nil if there is none.
func (n *Images) deployedImage(ctx context.Context, s *state.State, in state.Intent, req api.ImageRequest) *api.DeployedImage {
	images, own := plan.ImagesOf(parsed.Model, s, in), config.PackageKey(req.Service, req.Platform)
	describe := func(key string) *api.DeployedImage { return n.describeDeployedImage(ctx, in.System, in.Packages[key]) }
	// Look at the requested service first, because two services may have the same image in different formats.
	if version, ok := images[own]; ok && n.isRequestedImage(ctx, s, in, own, version, req) {
		if deployed := describe(own); deployed != nil {
			return deployed
		}
	}
	var others []string
	for key, version := range images {
		if _, platform := config.SplitPackageKey(key); platform == req.Platform && n.isRequestedImage(ctx, s, in, key, version, req) {
			others = append(others, key)
		}
	}
	slices.Sort(others)
	for _, key := range others {
		if deployed := describe(key); deployed != nil {
			return deployed
		}
	}
	return nil
}

// describeDeployedImage returns nil if the package is no image, or if no node has it.
func (n *Images) describeDeployedImage(ctx context.Context, system, pkg string) *api.DeployedImage {
	c, ok := n.fetchImageConfig(ctx, pkg)
	c.Modes = nil
	raw, err := json.Marshal(c)
	if !ok || err != nil {
		return nil
	}
	return &api.DeployedImage{System: system, Tree: pkg, Config: raw}
}

// isRequestedImage reports whether the image that a deployment has under a package key is the one that a request names.
func (n *Images) isRequestedImage(ctx context.Context, s *state.State, in state.Intent, key string, version state.ImageVersion, req api.ImageRequest) bool {
	if strings.Contains(version.Name, config.Redacted) {
		version.Name = imageNameInModel(s, in, key)
	}
	_, digest, _ := strings.Cut(req.Reference, "@")
	if digest == "" {
		return version.Name == req.Reference
	}
	if version.Digest == "" { // earlier releases did not record the digest
		c, _ := n.Content.ImageConfig(ctx, in.Packages[key]) // if the image's configuration cannot be read, only the digest in its name is compared
		version.Digest = c.Digest
	}
	return version.Digest == digest || strings.HasSuffix(version.Name, "@"+digest)
}

// imageNameInModel returns the name of a deployment's image with the sensitive values that its record lacks, or "".
func imageNameInModel(s *state.State, in state.Intent, key string) string {
	service, platform := config.SplitPackageKey(key)
	if m, _ := plan.StoredModel(parsed.Model, s, in); m != nil && m.Service(service) != nil {
		for _, p := range m.Service(service).Packages {
			if p.Registry && cmp.Or(p.System, platform) == platform {
				return p.Location
			}
		}
	}
	return ""
}

// isFlatImage reports whether a package is an image without layers that this node has, or can fetch.
func (n *Images) isFlatImage(ctx context.Context, pkg string) bool {
	if c, err := n.Content.ImageConfig(ctx, pkg); err == nil && len(c.Layers) > 0 { // a fetch would read all of the image's directories
		return false
	}
	c, ok := n.fetchImageConfig(ctx, pkg)
	return ok && len(c.Layers) == 0
}

// fetchImageConfig fetches a package to this node, and returns its configuration if it is an image.
func (n *Images) fetchImageConfig(ctx context.Context, pkg string) (image.Config, bool) {
	if n.Content.Fetch(ctx, pkg) != nil {
		return image.Config{}, false
	}
	c, err := n.Content.ImageConfig(ctx, pkg)
	return c, err == nil
}

// List returns the images of a system's newest deployment (intent), by service and platform.
func (n *Images) List(ctx context.Context, s *state.State, system string) []api.ServiceImage {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	images := plan.ImagesOf(parsed.Model, s, in)
	rows := []api.ServiceImage{}
	for _, key := range state.SortedKeys(images) {
		service, platform := config.SplitPackageKey(key)
		if platform == "" || slices.Contains(in.Excluded, service) { // skip the entry without a platform, which duplicates one of the others
			continue
		}
		row := api.ServiceImage{ImageVersion: api.ImageVersion(images[key]), Service: service, Platform: platform, Package: in.Packages[key]}
		if row.Digest == "" { // earlier releases did not record the digest
			c, _ := n.fetchImageConfig(ctx, row.Package)
			row.Digest = c.Digest
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b api.ServiceImage) int { return strings.Compare(a.Service, b.Service) })
	return rows
}
