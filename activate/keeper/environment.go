package keeper

import "context"

// Environment holds the variables and working directory that a program was started with. /proc is unreliable for both: a server overwrites its
// variables when it sets its process title, and changes its directory.
type Environment struct {
	Variables []string `json:"variables"` // NAME=value; they may contain secrets
	Dir       string   `json:"dir"`
}

// Environment returns the environment that the program with this start id got.
func (c *Client) Environment(ctx context.Context, id string) (*Environment, error) {
	r, err := c.call(ctx, request{Op: opEnvironment, ID: id})
	return r.Environment, err
}

func (k *keeper) environment(id string) (*Environment, error) {
	in, err := k.find(id)
	if err != nil {
		return nil, err
	}
	return &Environment{Variables: k.withInstanceMarkEnv(id, in.spec.Env), Dir: in.spec.Dir}, nil
}

// withInstanceMarkEnv prepends to env the variable by which the keeper recognises all processes of one program run.
func (k *keeper) withInstanceMarkEnv(id string, env []string) []string {
	return append([]string{markName + "=" + k.home.mark + ":" + id}, env...)
}
