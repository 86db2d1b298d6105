package compose

import (
	"strings"
	"testing"
)

func TestDriverOptions(t *testing.T) {
	t.Parallel()
	const project = web + "    volumes: ['My_Media:/media:ro']\nvolumes: {My_Media: {driver_opts: "
	for options, want := range map[string]string{
		"{}":                                  `from = "volume-my-media"`,
		"{type: '${T:-}', o: '', device: ''}": `from = "volume-my-media"`,
		"{type: tmpfs, device: tmpfs, o: 'size=10m,uid=5'}": `tmpfs = ["/media:size=10m,uid=5,ro"]`,
	} {
		has(t, load(t, project+options+"}}", nil).Translate(nil), want)
	}
	for options, want := range map[string]string{
		"{type: nfs, o: 'addr=10.0.0.5,nfsvers=4', device: ':/export/my films'}":        "mount -t nfs -o nfsvers=4 '10.0.0.5:/export/my films' /mnt/my-media\n",
		"{type: nfs4, o: 'addr=fd00::5', device: ':/a'}":                                "[fd00::5]:/a",
		"{type: cifs, o: 'username=me,password=hush,,hush,uid=5', device: //nas/films}": "-o uid=5,credentials=/root/my-media.credentials //nas/films",
		"{type: cifs, o: 'password=$PASSWORD', device: //nas/films}":                    "  /mnt/my-media:/media:ro\n",
		"{size: 10g}": "Remove driver_opts",
	} {
		got := load(t, project+options+"}}", files{".env": "PASSWORD=hush"}).Translate(nil).Diagnostics
		if !got.HasErrors() || !strings.Contains(got[0].Hint, want) || strings.Contains(got[0].Summary+got[0].Hint, "hush") {
			t.Errorf("%s: want %q, got %+v", options, want, got)
		}
	}
	shared := load(t, project+"{type: tmpfs, device: tmpfs}}}", files{"compose.override.yaml": "services: {other: {image: x, volumes_from: [web]}}"}).Translate(nil)
	if !shared.Diagnostics.HasErrors() {
		t.Error("two services would each get a tmpfs of their own")
	}
}
