package snapshots

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// FilesInHostPath says what becomes of the files in a host path when a snapshot is on its way there. Only a user's command replaces them.
func FilesInHostPath(c state.Custody) state.FilesChoice {
	switch {
	case c.TakingOver() && c.Attempt.Files != "":
		return c.Attempt.Files
	case c.TakingOver() || c.From != "": // the path's former node has left
		return state.FilesKeep
	}
	return state.FilesReplace
}

// CheckRecoveryOverFiles returns why a recovery stops at a host path that has files, or nil if the user's choice lets it go on. isShared says that
// other machines have the same files, and so may be using them.
func CheckRecoveryOverFiles(path, node string, choice state.FilesChoice, isShared bool) error {
	switch {
	case choice == state.FilesKeep || choice == state.FilesReplace && !isShared:
		return nil
	case isShared:
		return fmt.Errorf("%[1]s on %[2]s already has files, and a recovery never replaces files that other machines share: mount an empty directory there, "+
			"or let the services write to those files with isonomia recover --from URL --keep-files %[1]s", path, node)
	}
	return fmt.Errorf("%[1]s on %[2]s already has files: run isonomia recover --from URL with --keep-files %[1]s to use them, "+
		"or with --replace-files %[1]s to get those of the backup instead", path, node)
}
