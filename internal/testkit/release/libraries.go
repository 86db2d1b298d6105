package release

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// The first three releases pin raft v1.8.0, which is not approved. Their code is built unchanged, with the go.mod of the
// third and these edits. One go.mod for all lets them share compiled libraries with each other.
var (
	releasesWithReplacedLibraries = []Release{First, Second, Third}
	goModEdits                    = []string{
		"-require=github.com/hashicorp/raft@v1.7.3",
		"-require=github.com/hashicorp/serf@v0.10.4",
		"-require=github.com/hashicorp/memberlist@v0.6.0",
		"-require=github.com/hashicorp/go-metrics@v0.6.1",
		// Only the first release uses these two libraries.
		"-require=github.com/hashicorp/go-immutable-radix/v2@v2.1.0",
		"-require=github.com/hashicorp/golang-lru/v2@v2.0.7",
	}
)

// cacheKey identifies a release's cache entry. It changes with the go.mod edits, so that builds with other library versions are not reused.
func (r Release) cacheKey() string {
	return fmt.Sprintf("%s-%.4x", r, sha256.Sum256(fmt.Append(nil, goModEdits)))
}

// rewriteGoMod rewrites go.mod and go.sum in the release's source tree, without the network. root is this checkout.
func (r Release) rewriteGoMod(root, source string) error {
	if !slices.Contains(releasesWithReplacedLibraries, r) {
		return nil
	}
	mod, errMod := runCommand(root, "git", "show", string(Third)+":go.mod")
	sums, errSums := runCommand(root, "git", "show", string(r)+":go.sum", string(Third)+":go.sum", string(Sixth)+":go.sum")
	if err := errors.Join(errMod, errSums); err != nil {
		return err
	}
	for name, text := range map[string]string{"go.mod": mod, "go.sum": sums} {
		if err := os.WriteFile(filepath.Join(source, name), []byte(text+"\n"), 0o644); err != nil {
			return err
		}
	}
	_, err := runCommand(source, append([]string{"go", "mod", "edit"}, goModEdits...)...)
	return err
}
