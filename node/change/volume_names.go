package change

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

const maxVolumeNameBytes = 255 // Docker makes a directory of this name

// volumeNamesOfDeploy returns Docker's names for the volumes of a model, or an error if another volume has one of them. A volume that the request does
// not name, such as one of a profile that is not enabled, keeps its name.
func volumeNamesOfDeploy(s *state.State, system string, model *config.Model, req api.PlanRequest) (state.VolumeNames, error) {
	if req.Language != string(state.LanguageCompose) {
		return nil, nil
	}
	var names state.VolumeNames
	recorded := state.VolumeNamesOf(s, system)
	for _, service := range model.Services {
		name := recorded[service.Name]
		if given, isGiven := req.VolumeNames[service.Name]; isGiven {
			name = state.VolumeName(given)
		}
		switch {
		case len(name.Name) > maxVolumeNameBytes:
			return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the volume name %.80q is too long", name.Name), Hint: fmt.Sprintf("Use at most %d characters.", maxVolumeNameBytes)}
		case name.Name == "":
		case names == nil:
			names = state.VolumeNames{service.Name: name}
		default:
			names[service.Name] = name
		}
	}
	if conflict, found := state.FindVolumeConflict(s, system, names); found {
		return nil, volumeConflictError(system, conflict, label.Set{Services: req.Labels})
	}
	return names, nil
}

// declaredByDeploy returns state.Source.Declared. The model of a Compose project does not show what else its files name, so that takes the client's word.
func declaredByDeploy(model *config.Model, req api.PlanRequest) ([]string, error) {
	if size := len(strings.Join(req.Declared, " ")); size > diff.PartBytes {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the names of the project's services and volumes take %d bytes, but at most %d are allowed", size, diff.PartBytes),
			Hint: "Split the project."}
	}
	if req.Language == string(state.LanguageCompose) && len(req.Declared) == 0 {
		return nil, nil
	}
	return plan.Declared(model, req.Declared), nil
}

func volumeConflictError(system string, c state.VolumeConflict, labels label.Set) error {
	e := &api.Error{Code: api.CodeConflict, Where: c.Volume}
	if c.Holder == system {
		e.Message = fmt.Sprintf("nothing was changed: %s and %s are both named %s, but would be two volumes with different files", labels.Of(c.Volume), labels.Of(c.HolderVolume), c.Name)
		e.Hint = "To share the files, mount one of the two volumes in all places. Otherwise give the volumes different names."
		return e
	}
	const separate = "For a separate volume, give it another name in the Compose file, without external."
	if c.IsUndeployed {
		e.Message = fmt.Sprintf("nothing was changed: project %s still keeps the data of the volume %s, and %s of %s would not get that data", c.Holder, c.Name, labels.Of(c.Volume), system)
		e.Hint = fmt.Sprintf("%[1]s If you are renaming the project, copy the data afterwards: isonomia restore --system %[2]s --from-system %[3]s. "+
			"To free the name by deleting the data: isonomia gc --system %[3]s --service %[4]s", separate, system, c.Holder, c.HolderVolume)
		return e
	}
	e.Message = fmt.Sprintf("nothing was changed: project %s already has the volume %s, and two projects cannot share a volume, so %s of %s would have different files", c.Holder, c.Name, labels.Of(c.Volume), system)
	e.Hint = "To share the files, put the services into one project, for example with include, or mount the same host path in both projects. " + separate
	return e
}
