package pack

import (
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// isNonImageIndexEntry reports whether an OCI index entry is an attestation, signature or similar, and not an image. Each tool has its own marker.
func isNonImageIndexEntry(d v1.Descriptor) bool {
	artifact := types.MediaType(d.ArtifactType) // some tools set an ordinary image's artifact type to the media type of its configuration
	cosignKind, fromCosign := strings.CutPrefix(d.Annotations["kind"], "dev.cosignproject.cosign/")
	return d.Platform != nil && d.Platform.OS == "unknown" ||
		d.Annotations["vnd.docker.reference.type"] == "attestation-manifest" ||
		d.Annotations["io.containerd.manifest.subject"] != "" ||
		fromCosign && !strings.HasPrefix(cosignKind, "image") ||
		artifact != "" && artifact != types.OCIConfigJSON && artifact != types.DockerConfigJSON
}
