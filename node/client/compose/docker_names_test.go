package compose

import (
	"maps"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestDockerVolumeNames(t *testing.T) {
	t.Parallel()
	const project = "name: shop\n" + web + `    volumes: ['plain:/a', 'named:/b', 'outside:/c', 'same:/d', 'reset:/e', './dir:/f']
volumes:
  plain:
  named: {name: family}
  outside: {external: true}
  same: {external: true, name: shop_same}
  reset: {external: true, name: production}
  unused: {name: unused}
`
	m := load(t, project, files{"compose.override.yaml": "volumes: {reset: !override {}}"}).Translate(nil)
	has(t, m)
	want := map[string]api.VolumeName{
		"volume-plain":   {Name: "shop_plain", IsDefault: true},
		"volume-named":   {Name: "family"},
		"volume-outside": {Name: "outside"},
		"volume-same":    {Name: "shop_same"},
		"volume-reset":   {Name: "shop_reset", IsDefault: true},
	}
	if got := m.DockerVolumeNames(); !maps.Equal(got, want) || !m.AddsVolumeWithChosenName() {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDeclaredIncludesWhatIsNotDeployed(t *testing.T) {
	t.Parallel()
	m := load(t, web+"  my_tool: {image: web, profiles: [tools]}\n  idle: {image: web, scale: 0}\nvolumes: {unused: }\n", nil).Translate(nil)
	if got, want := m.Declared(), []string{"idle", "my-tool", "volume-unused", "web"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
