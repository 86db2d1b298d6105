package client_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// This deploys a model to the cluster that the command line would use, and restarts a service.
func Example() {
	err := deploy(context.Background(), "testdata/hello")
	if failed, ok := errors.AsType[*client.ServiceError](err); ok {
		fmt.Printf("last output of %s:\n%s\n", failed.Service, failed.Output)
	}
	if err != nil {
		fmt.Println(api.CodeOf(err), err)
	}
}

func deploy(ctx context.Context, dir string) error {
	c, err := client.Connect(client.Config{})
	if err != nil {
		return err
	}
	defer c.Close()
	c.Progress.Note = func(text string) { fmt.Println(text) }
	c.Progress.Status = func(ev api.WatchEvent) { fmt.Println(ev.Status.Condition, ev.Status.Summary) }

	model, err := client.Load(ctx, dir, client.LoadOptions{Values: []client.Value{{Name: "greeting", Value: "hi"}}})
	if err != nil {
		return err
	}
	change, err := c.Upload(ctx, model, client.UploadOptions{})
	if err != nil {
		return err
	}
	change.Approve = func(plan api.Plan) error {
		for _, step := range plan.Changes {
			fmt.Println(step.Action, step.Service, "on", step.Node)
		}
		return nil
	}
	if _, err := c.Apply(ctx, change); err != nil {
		return err
	}

	_, err = c.Apply(ctx, &client.Change{Request: api.PlanRequest{Kind: api.KindRestart, Services: []string{"greeter"}}})
	return err
}
