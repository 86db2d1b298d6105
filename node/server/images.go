package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// postImage tells a client which parts of an image the cluster already has, so that it need not download them from the registry.
func (n *Server) postImage(r *http.Request) (any, error) {
	req, err := decode[api.ImageRequest](r)
	if err != nil {
		return nil, err
	}
	if len(req.Layers) > image.MaxLayers {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a request can list at most %d image layers", image.MaxLayers)}
	}
	req.System = cmp.Or(req.System, api.DefaultSystem)
	n.cfg.Content.BeginUpload(r.Header.Get(api.UploadHeader))
	ctx, s := r.Context(), n.known.State()
	out, intents := api.ImageReply{Layered: true, KeepsProjects: true}, deploymentsOfSystem(s, req.System)
	if len(intents) > 0 {
		if pkg := intents[0].Packages[config.PackageKey(req.Service, req.Platform)]; pkg != "" {
			if c, ok := n.fetchImageConfig(ctx, pkg); ok && len(c.Layers) == 0 {
				out.Flat = pkg
			}
		}
	}
	// Only the uploading client has checked a layer against its digest, so reuse only layers that this system's own deployers uploaded.
	var pkgs []string
	for _, in := range intents {
		pkgs = slices.AppendSeq(pkgs, maps.Values(in.Packages))
	}
	slices.Sort(pkgs)
	out.Layers = n.cfg.Content.FindLayers(ctx, slices.Compact(pkgs), req.Layers)
	if slices.Contains(pkgs, req.Tree) && req.Tree != "" {
		out.Deployed = n.describeDeployedImage(ctx, req.System, req.Tree)
	}
	if req.Reference == "" {
		return out, nil
	}
	if newest, ok := s.Intent(req.System, s.Systems.At(req.System).Intent); ok && !newest.Outcome.Final() {
		intents = append([]state.Intent{newest}, intents...) // prefer the running deployment's image, or a second deploy would undo the update that is under way
	}
	for system := range s.Systems.All() {
		if system != req.System && access.MaySee(ctx, s, system) {
			others := deploymentsOfSystem(s, system)
			intents = append(intents, others[:min(len(others), 1)]...)
		}
	}
	for _, in := range intents {
		if out.Deployed = n.deployedImage(ctx, s, in, req); out.Deployed != nil {
			break
		}
	}
	return out, nil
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
func (n *Server) deployedImage(ctx context.Context, s *state.State, in state.Intent, req api.ImageRequest) *api.DeployedImage {
	if len(in.Packages) == 0 {
		return nil
	}
	m, _ := plan.StoredModel(config.ParseKnown, s, in)
	if m == nil {
		return nil
	}
	services := m.Services
	if own := m.Service(req.Service); own != nil { // look at the requested service first, because two services may have the same image in different formats
		services = append([]*config.Service{own}, services...)
	}
	for _, svc := range services {
		pkg := in.Packages[config.PackageKey(svc.Name, req.Platform)]
		if pkg == "" || !slices.ContainsFunc(svc.Packages, func(p config.Package) bool { return n.isRequestedImage(ctx, p, pkg, req) }) {
			continue
		}
		if deployed := n.describeDeployedImage(ctx, in.System, pkg); deployed != nil {
			return deployed
		}
	}
	return nil
}

// describeDeployedImage returns nil if the package is no image, or if no node has it.
func (n *Server) describeDeployedImage(ctx context.Context, system, pkg string) *api.DeployedImage {
	c, ok := n.fetchImageConfig(ctx, pkg)
	c.Modes = nil
	raw, err := json.Marshal(c)
	if !ok || err != nil {
		return nil
	}
	return &api.DeployedImage{System: system, Tree: pkg, Config: raw}
}

// isRequestedImage reports whether p, which was deployed as pkg, is the image that a request names.
func (n *Server) isRequestedImage(ctx context.Context, p config.Package, pkg string, req api.ImageRequest) bool {
	if !p.Image || cmp.Or(p.System, req.Platform) != req.Platform {
		return false
	}
	_, digest, _ := strings.Cut(req.Reference, "@")
	if digest == "" {
		return p.Registry && p.Location == req.Reference
	}
	c, _ := n.cfg.Content.ImageConfig(ctx, pkg) // if the image's configuration cannot be read, only the digest in its name is compared
	return c.Digest == digest || p.Registry && strings.HasSuffix(p.Location, "@"+digest)
}

// fetchImageConfig fetches a package to this node, and returns its configuration if it is an image.
func (n *Server) fetchImageConfig(ctx context.Context, pkg string) (image.Config, bool) {
	if n.cfg.Content.Fetch(ctx, pkg) != nil {
		return image.Config{}, false
	}
	c, err := n.cfg.Content.ImageConfig(ctx, pkg)
	return c, err == nil
}
