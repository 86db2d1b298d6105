package client

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// This file has what a command does if the variables of a Compose project are missing, or may be the wrong ones.

// askToRemoveLostVariables reports whether a person wants the project's lost variables removed. Without a person or a flag that decides, it fails.
func (p *preparation) askToRemoveLostVariables() (remove bool, err error) {
	lost := p.project.LostVariables()
	if len(lost) == 0 || p.Compose.KeepVariables {
		return false, nil
	}
	what := "these variables had values in the last deployment, and are no longer set: " + words.OneLine(compose.DescribeLost(lost))
	refusal := &api.Error{Code: api.CodeConflict, Message: "nothing was changed: " + what,
		Hint: "To remove a variable, first deploy it without a value: write " + words.OneLine(lost[0].Name) + "= in its env file. To keep the deployed values, add --keep-variables."}
	if p.Confirm == nil || p.DryRun {
		return false, refusal
	}
	if err = p.Confirm("T" + what[1:] + ". Remove them?"); api.CodeOf(err) == api.CodeAborted {
		refusal.Code = api.CodeAborted
		return false, refusal
	}
	return err == nil, err
}

// checkSystemHasOwnVariables refuses a second system of a project that has its own --env-file, while its services would still get the first one's .env.
func (p *preparation) checkSystemHasOwnVariables(ctx context.Context, system string, opts compose.Options) error {
	readers := p.project.ReadersOfReplacedEnvFile()
	if len(readers) == 0 || p.source != nil {
		return nil
	}
	var first string // the system that a plain up deploys from this directory
	if compose.FileIn(p.project.Dir) != "" {
		first, _ = compose.SystemOf(compose.Options{Dir: p.project.Dir})
	}
	all, err := p.API.Overview(ctx, false)
	if err != nil || system == first {
		return err
	}
	for _, other := range all.Systems {
		if other.System == system {
			continue
		}
		isFirst, err := p.livesOnThisEnvFile(ctx, other.System, first, readers)
		if err != nil {
			return err
		}
		if isFirst {
			return &api.Error{Code: api.CodeConflict,
				Message: "nothing was changed: " + strings.Join(readers, ", ") + " of " + system + " would get the variables of " + other.System + ", because --env-file does not replace env_file: .env",
				Hint:    "In an override file of this system, give each of these services env_file: !override " + opts.EnvFiles[0] + ". To share .env on purpose, add --env-file .env before the other file."}
		}
	}
	return nil
}

// livesOnThisEnvFile reports whether another system was deployed with this project's .env. first names the project's own system.
func (p *preparation) livesOnThisEnvFile(ctx context.Context, system, first string, readers []string) (bool, error) {
	outline, err := p.API.ProjectOutline(ctx, api.ProjectRequest{System: system})
	if api.CodeOf(err) == api.CodeDenied {
		return system == first, nil
	} else if err != nil {
		return false, err
	}
	project, theirReaders, ok := (&compose.Deployed{DeployedProject: outline}).LivesOnDefaultEnvFile()
	switch {
	case system == first:
		return ok || outline.Project == nil, nil
	case !ok || !slices.ContainsFunc(readers, func(service string) bool { return slices.Contains(theirReaders, service) }):
		return false, nil
	case compose.SystemName(project) == first:
		return true, nil
	}
	secrets := p.project.SecretsOfDefaultEnvFile()
	differences, err := p.compareWithCluster(ctx, &Change{Request: api.PlanRequest{System: system}, Secrets: secrets})
	return len(differences.Secrets) <= len(secrets)/2, err // two projects may have a few equal values, such as a time zone
}

// Check is like Convert, for a model that is only looked at. So it also accepts a checkout that lacks its env files.
func Check(ctx context.Context, opts LoadOptions) (*Model, error) {
	m, err := Convert(ctx, opts)
	if !errors.As(err, new(*ModelError)) {
		return m, err
	}
	opts.Compose.StandInForVariables = true
	return Convert(ctx, opts)
}
