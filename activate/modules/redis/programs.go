package redis

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Suffixes of the program names, which follow "redis" or "valkey".
const (
	serverProgramSuffix = "-server"
	clientProgramSuffix = "-cli"
)

// findProgram returns the path of the Redis program, or else Valkey's. The directory in the setting redisPrograms is preferred to the machine's.
func findProgram(program string, settings map[string]string) (string, error) {
	dir := types.RedisPrograms.In(settings)
	redis, err := runner.Find(types.ProductRedis+program, dir)
	valkey, noValkey := runner.Find(types.ProductValkey+program, dir)
	chosen := func(path string) bool { return filepath.Dir(path) == filepath.Clean(dir) }
	switch {
	case noValkey == nil && (err != nil || chosen(valkey) && !chosen(redis)):
		return valkey, nil
	case err != nil:
		return "", fmt.Errorf("%w, nor is %q", err, types.ProductValkey+program)
	}
	return redis, nil
}

// serverVersion returns the server's product and version, such as "valkey 9.0.3", or "" if the server does not tell them. The program runs as user,
// because a service's settings may choose it.
func serverVersion(ctx context.Context, settings map[string]string, user *runner.User) (string, error) {
	server, err := findProgram(serverProgramSuffix, settings)
	if err != nil {
		return "", err
	}
	said, err := runner.Output(ctx, runner.Command{Program: server, Args: []string{"--version"}, Dirs: []string{types.RedisPrograms.In(settings)}, User: user, View: &runner.View{}})
	name, number, _ := strings.Cut(said, " v=")
	switch number = types.FindVersion(number); name {
	case "Redis server":
		return types.ProductRedis + " " + number, nil
	case "Valkey server", "Server": // Valkey 7 prints only "Server"
		return types.ProductValkey + " " + number, nil
	}
	return "", err
}

// Available returns an error if neither Redis nor Valkey is installed. It ignores the directories that a service's settings name.
func Available() error {
	_, err := findProgram(serverProgramSuffix, nil)
	return err
}
