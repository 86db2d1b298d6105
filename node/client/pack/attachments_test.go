package pack

import (
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

func TestAttachmentsAreNoImages(t *testing.T) {
	t.Parallel()
	image := v1.Descriptor{Digest: v1.Hash{Hex: "image"}, ArtifactType: string(types.OCIConfigJSON), Annotations: map[string]string{"kind": "dev.cosignproject.cosign/image"}}
	for name, attachment := range map[string]v1.Descriptor{
		"unknown platform": {Platform: &v1.Platform{OS: "unknown"}},
		"BuildKit":         {Annotations: map[string]string{"vnd.docker.reference.type": "attestation-manifest"}},
		"containerd":       {Annotations: map[string]string{"io.containerd.manifest.subject": "sha256:0"}},
		"cosign":           {Annotations: map[string]string{"kind": "dev.cosignproject.cosign/sigs"}},
		"artifact":         {ArtifactType: "application/spdx+json"},
	} {
		if got, err := choose([]v1.Descriptor{attachment, image}, "linux/amd64"); err != nil || got.Digest != image.Digest {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
	if _, err := choose([]v1.Descriptor{{}, image}, "linux/amd64"); err == nil {
		t.Error("one of two images without a platform was chosen")
	}
}
