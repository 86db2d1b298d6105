package client_test

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/node/client"
)

func ExampleLoad() {
	model, err := client.Load(context.Background(), "testdata/hello", client.LoadOptions{})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, service := range model.Config.Services {
		fmt.Println(service.Name, service.Type)
	}
	// Output: greeter process
}
