package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ImageChecker asks registries for newer images, and fills in the Update of each row. secret returns one of the system's
// secrets, or nil.
type ImageChecker func(ctx context.Context, images []api.ServiceImage, secret func(name string) []byte)

func (n *Server) getImages(r *http.Request) (any, error) {
	s, _, err := n.stateFor(r)
	if err != nil {
		return nil, err
	}
	return n.listImages(r.Context(), s, systemOf(r.URL.Query().Get("system"))), nil
}

func (n *Server) checkImages(ctx context.Context, req api.CheckImagesRequest) ([]api.ServiceImage, error) {
	system := systemOf(req.System)
	images := n.listImages(ctx, n.known.State(), system)
	switch {
	case len(images) == 0:
		return images, nil
	case n.cfg.CheckImages == nil:
		return nil, &api.Error{Code: api.CodeFailed, Message: "this node cannot query image registries", Hint: "Run isonomia images on your own machine."}
	}
	n.cfg.CheckImages(ctx, images, func(name string) []byte {
		secret, _ := n.door.reveal(ctx, api.SecretRequest{System: system, Name: name}) // without a registry login, the check explains how to set one
		return secret.Value
	})
	return images, nil
}

// listImages returns the images of a system's newest deployment (intent), by service and platform.
func (n *Server) listImages(ctx context.Context, s *state.State, system string) []api.ServiceImage {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	images := plan.ImagesOf(ParseModel, s, in)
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
