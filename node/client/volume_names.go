package client

import (
	"context"
	"errors"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// nameVolumes adds Docker's names of a project's volumes to the request. If another project may have one of them, it asks the node before any data is
// imported: an external volume would otherwise be reported as missing on this machine, or be uploaded in vain.
func (p *preparation) nameVolumes(ctx context.Context) error {
	project := p.model.Compose
	if project == nil {
		return nil
	}
	p.change.Request.VolumeNames, p.change.Request.Declared = project.DockerVolumeNames(), project.Declared()
	if !project.AddsVolumeWithChosenName() {
		return nil
	}
	_, err := p.API.Plan(ctx, p.change.Request)
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Code == api.CodeConflict && p.change.Request.VolumeNames[refusal.Where].Name != "" {
		return err
	}
	return nil // the request is not complete yet, so only its final plan can tell whether any other error is real
}
