package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

// This file has the client's part in deploying a copy of another system. The cluster decides which data the copy may get, and in which form.

// checkOwnCredentials refuses a copy that has a password or key of its source. For a caller who may not read those, the answer would reveal them.
func (p *preparation) checkOwnCredentials(ctx context.Context) error {
	found, err := p.API.Compare(ctx, api.CompareRequest{System: p.source.System, CredentialsOfCopy: p.model.Compose.Credentials()})
	if err != nil || len(found.Shared) == 0 {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: the copy would get a password or key of %s, in %s", p.source.System, strings.Join(found.Shared, ", ")),
		Hint: "Give the copy its own values with --env-file, and its own env_file and secrets in an override file."}
}

// planCopy chooses the volumes that get the source's data, and says so in the plan.
func (p *preparation) planCopy(ctx context.Context) error {
	if p.copied, p.withoutLocalFiles = nil, map[string]bool{}; p.source == nil || p.model.Compose == nil {
		return nil
	}
	if p.source.MayRead {
		if err := p.checkOwnCredentials(ctx); err != nil {
			return err
		}
	}
	if p.CopyOf == "" {
		return nil
	}
	plan, err := p.askWhatIsCopied(ctx)
	if err != nil {
		return err
	}
	var filled []string
	for _, v := range plan.Volumes {
		name := p.nameOfData(v.Service)
		switch origin, err := p.originOf(ctx, v); {
		case err != nil:
			return err
		case origin == fromCheckout:
			p.change.Notes = append(p.change.Notes, fmt.Sprintf("%s gets the files of this checkout, and no data of %s", name, p.CopyOf))
			continue
		case v.IsFilled():
			p.copied, filled = append(p.copied, v.CopyVolume), append(filled, name)
		default:
			p.change.Notes = append(p.change.Notes, fmt.Sprintf("%s gets no data of %s, because %s", name, p.CopyOf, v.Why))
		}
		p.withoutLocalFiles[v.Service] = true
	}
	if len(filled) == 0 {
		return nil
	}
	if !plan.Anonymised && p.model.Compose.NamesAnonymiser() {
		return &api.Error{Code: api.CodeConflict, Hint: api.DeployAnonymiserHint(p.CopyOf),
			Message: "nothing was changed: the copy would get raw data, because these files have an anonymiser, but the deployment of " + p.CopyOf + " has none"}
	}
	how := map[bool]string{true: "an anonymised copy of the data", false: "a copy of the raw data"}[plan.Anonymised]
	p.change.Notes = append(p.change.Notes, fmt.Sprintf("%s of %s goes into %s", how, p.CopyOf, strings.Join(filled, ", ")))
	return nil
}

func (p *preparation) nameOfData(service string) string {
	return cmp.Or(p.change.Request.Labels[service], "the anonymous volumes of "+service)
}

func (p *preparation) askWhatIsCopied(ctx context.Context) (api.CopyPlan, error) {
	m, req := p.model.Compose, api.CopyPlanRequest{System: p.change.Request.System, CopyOf: p.CopyOf}
	given, err := p.parseImportSources(m.Config, label.Set{Compose: true, Services: p.change.Request.Labels})
	if err != nil {
		return api.CopyPlan{}, err
	}
	declined := map[string]bool{}
	for _, svc := range m.Config.Services {
		if name := cmp.Or(svc.DataVolume(), svc.Name); query.IsManaged(svc) && given[name] == "" && !m.KeepsDeployedBlock(svc.Name) {
			req.Volumes = append(req.Volumes, api.CopyVolume{Service: name, HostPath: m.Data[name].HostPath.Path})
			declined[name] = cmp.Or(m.Config.Service(name), svc).InPreviews == config.LeftEmpty
		}
	}
	plan, err := p.API.PlanCopy(ctx, req)
	for i, v := range plan.Volumes {
		if declined[v.Service] {
			plan.Volumes[i] = api.CopiedVolume{CopyVolume: v.CopyVolume, Method: string(previews.LeftEmpty), Why: "in_previews says so"}
		}
	}
	return plan, err
}

// origin says whose files a volume of a copy gets.
type origin int

const (
	fromSource origin = iota // which may be none
	fromCheckout
)

// placeholderFiles are tracked only so that git keeps their directory.
var placeholderFiles = []string{".gitkeep", ".keep", ".gitignore"}

// originOf tells a mounted path with the project's code from one with data. Local files that git does not track may be either: a build's output,
// or the raw data that the source was once given.
func (p *preparation) originOf(ctx context.Context, v api.CopiedVolume) (origin, error) {
	local := p.model.Compose.Data[v.Service].Dir
	if local == "" || v.IsDatabase {
		return fromSource, nil
	}
	tracked, others := ignore.Git{Dir: filepath.Dir(local)}.Split(ctx, filepath.Base(local))
	isCode := func(name string) bool { return !slices.Contains(placeholderFiles, path.Base(name)) }
	switch {
	case slices.ContainsFunc(state.SortedKeys(tracked), isCode):
		return fromCheckout, nil
	case !v.MayBeCode || len(tracked) > 0 && len(others) == 0:
		return fromSource, nil
	case !p.source.Anonymised:
		return fromCheckout, nil
	}
	return fromSource, &api.Error{Code: api.CodeConflict,
		Message: fmt.Sprintf("nothing was changed: %s has files that git does not track, which may be raw data of %s", p.nameOfData(v.Service), p.CopyOf),
		Hint:    "If they belong to the application, mount them with :ro, or commit them. If they are data, run the command in a fresh checkout."}
}

// announceCopiedVolumes makes the plan treat the copied volumes as imports. fillCopy makes those once the plan is approved.
func (p *preparation) announceCopiedVolumes() {
	for _, v := range p.copied {
		if p.change.Request.Imports == nil {
			p.change.Request.Imports = map[string]string{}
		}
		p.change.Request.Imports[v.Service] = timelines.ComingImport
	}
}

func (p *preparation) fillCopy(ctx context.Context) error {
	req := api.FillRequest{DeployRequest: api.DeployRequest{PlanRequest: p.change.Request, Secrets: map[string][]byte{}}, Volumes: p.copied}
	for name, value := range p.change.Secrets {
		req.Secrets[name] = []byte(value)
	}
	for ev, err := range p.API.FillCopy(ctx, req) {
		if err != nil {
			e := *asAPIError(err)
			e.Message = p.change.restoreSealedTexts(e.Message)
			return cmp.Or(contextError(err), error(&e))
		}
		if maps.Copy(p.change.Request.Imports, ev.Imports); ev.Step != "" {
			p.showNote("Copying: " + ev.Step)
		}
	}
	p.copied = nil
	return nil
}
