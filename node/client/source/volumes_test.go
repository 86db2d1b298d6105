package source

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestVolumeNotes(t *testing.T) {
	t.Parallel()
	managed := &state.StatePolicy{Managed: true}
	with := func(b state.Bind) state.Launch { return state.Launch{Binds: state.BindsOf([]state.Bind{b})} }
	for _, c := range []struct {
		policy         *state.StatePolicy
		launch         state.Launch
		declared, want string
	}{
		{managed, state.Launch{}, "", "declares no volume"},
		{managed, state.Launch{}, "/a", ""},
		{managed, with(state.Bind{At: "/a", Own: "a"}), "", ""},
		{managed, state.Launch{Mounts: "/srv:/a"}, "/a", "not /srv"},
		{nil, with(state.Bind{At: "/a", Own: "a"}), "", "add state {}"},
		{nil, with(state.Bind{At: "/a", Shared: "a"}), "/a", ""},
	} {
		got := strings.Join(volumeWarnings(&config.Service{State: c.policy, Run: &config.Run{Launch: c.launch}}, image.Config{Volumes: strings.Fields(c.declared)}), "")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestContainersNeedNoPorts(t *testing.T) {
	t.Parallel()
	for container, want := range map[bool]int{false: 1, true: 0} {
		svc := &config.Service{Run: &config.Run{}}
		svc.Run.Launch.Container.Enabled = container
		if got := ImageNotes(svc, image.Config{Ports: []string{"5432/tcp"}}); len(got) != want {
			t.Errorf("container %t: %q", container, got)
		}
	}
}
