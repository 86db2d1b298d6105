package remotetest

import (
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Client returns a direct S3 client for the server, which bypasses package remote.
func (s Server) Client(t testing.TB) *minio.Client {
	client, err := minio.New(strings.TrimPrefix(s.URL.Endpoint, "http://"), &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, "")})
	must(t, err)
	return client
}

// Wipe attacks the test's bucket as a thief with its login could: it deletes each unlocked version, overwrites each object, and puts a delete marker
// on every second one. It returns the number of versions that it found.
func (s Server) Wipe(t testing.TB) int {
	t.Helper()
	ctx, client, bucket := t.Context(), s.Client(t), s.URL.Bucket
	versions := s.Versions(t)
	for i, v := range versions {
		_ = client.RemoveObject(ctx, bucket, v.Key, minio.RemoveObjectOptions{VersionID: v.VersionID, GovernanceBypass: true}) // deleting fails for a version that is under object lock
		_, err := client.PutObject(ctx, bucket, v.Key, strings.NewReader("junk"), 4, minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true})
		must(t, err)
		if i%2 == 0 {
			must(t, client.RemoveObject(ctx, bucket, v.Key, minio.RemoveObjectOptions{}))
		}
	}
	return len(versions)
}

// Versions lists the bucket's versions and delete markers.
func (s Server) Versions(t testing.TB) (versions []minio.ObjectInfo) {
	t.Helper()
	for v := range s.Client(t).ListObjectsIter(t.Context(), s.URL.Bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		must(t, v.Err)
		versions = append(versions, v)
	}
	return versions
}
