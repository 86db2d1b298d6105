package client

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/client/nix"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

func (s *modelUpload) uploadNixPackage(ctx context.Context, svc *config.Service, pkg config.Package) (string, error) {
	files, err := openNixStorePath(ctx, pkg.Location, svc.HasClosure())
	if err != nil {
		return "", packageError(svc, err)
	}
	defer files.Close()
	return s.uploadMissingObjects(ctx, svc, upload.Scan(files, nil))
}

func openNixStorePath(ctx context.Context, path string, withClosure bool) (upload.Dir, error) {
	store := nix.Local()
	if !withClosure {
		return store.Files(path)
	}
	requisites, err := store.Requisites(ctx, path)
	if err != nil {
		return nil, err
	}
	return store.Closure(path, requisites)
}
