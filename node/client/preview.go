package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// This file has the client's part in deploying a copy of another system. The cluster decides which data the copy may get, and in which form.

// checkOwnCredentials refuses a copy that has a password or key of its source. For a caller who may not read those, the answer would reveal them.
func (p *preparation) checkOwnCredentials(ctx context.Context) error {
	found, err := p.API.Compare(ctx, api.CompareRequest{System: p.source.System, CredentialsOfCopy: p.model.Compose.Credentials(ctx)})
	if err != nil || len(found.Shared) == 0 {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: the copy would get a password or key of %s, in %s", p.source.System, strings.Join(found.Shared, ", ")),
		Hint: "Give the copy other values, or leave these out so that it gets random ones."}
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
		switch isCode, err := p.model.Compose.GetsLocalFiles(v.Service); {
		case err != nil && !v.IsDatabase:
			return err
		case isCode && !v.IsDatabase:
			p.change.Notes = append(p.change.Notes, fmt.Sprintf("%s gets the files of this checkout that git tracks, and no data of %s", name, p.CopyOf))
			continue
		case v.IsFilled():
			p.copied, filled = append(p.copied, v.CopyVolume), append(filled, name)
			if v.Why != "" {
				p.change.Notes = append(p.change.Notes, fmt.Sprintf("%s gets the %s of %s; %s", name, v.Method, p.CopyOf, v.Why))
			}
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
