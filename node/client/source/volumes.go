package source

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
)

// volumeWarnings warns if a service's image has volumes that get no snapshots, or if its state block covers none of its data.
func volumeWarnings(svc *config.Service, said image.Config) []string {
	if svc.Run == nil || svc.Replicates() {
		return nil
	}
	var own []string
	for _, v := range volumes.Of(svc.Run.Launch, said.Volumes) {
		if v.Own != "" && !v.ReadOnly {
			own = append(own, v.At)
		}
	}
	switch {
	case len(own) > 0 && svc.State == nil:
		return []string{fmt.Sprintf("the data of %s in %s stays on its node and is in no snapshot: add state {} to the service to protect the data", svc.Name, strings.Join(own, " and "))}
	case len(own) > 0 || svc.State == nil || !svc.State.Managed || svc.ReadsState():
		return nil
	case len(svc.Run.Launch.Writes()) > 0:
		return []string{fmt.Sprintf("state {} of %s keeps only $STATE_DIRECTORY, not %s: a shared volume has its own state block, and a path mounted from the node is in no snapshot",
			svc.Name, strings.Join(svc.Run.Launch.Writes(), " or "))}
	}
	return []string{fmt.Sprintf(`state {} of %s keeps only $STATE_DIRECTORY, because its image declares no volume. What the service writes elsewhere is lost at each restart: add volume "data" { path = "/PATH/OF/ITS/DATA" }`, svc.Name)}
}
