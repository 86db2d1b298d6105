package previews

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/plan/external"
)

func TestCopyHasNamesOfItsOwn(t *testing.T) {
	t.Parallel()
	plain := Naming{System: "pr-1", Hosts: []string{"shop.example.org", "www.shop.example.org"}}
	moved := Naming{System: "pr-1", Domain: "try.example.net", Hosts: []string{"example.co.uk", "*.app.example.co.uk", "10.0.0.1"}}
	for _, c := range []struct {
		Naming
		text, want string
	}{
		{plain, "https://Shop.example.org:8443/a, .shop.example.org", "https://pr-1.shop.example.org:8443/a, .pr-1.shop.example.org"},
		{plain, "next=https%3A%2F%2Fwww.shop.example.org.", "next=https%3A%2F%2Fwww.pr-1.shop.example.org."},
		{plain, `^(www\.)?shop\.example\.org$`, `^(www\.)?pr-1\.shop\.example\.org$`},
		{plain, "smtp.shop.example.org myshop.example.org shop.example.org.uk", "smtp.shop.example.org myshop.example.org shop.example.org.uk"},
		{moved, "example.co.uk 10.0.0.1", "pr-1.try.example.net 10.0.0.1"},
		{moved, "*.app.example.co.uk acme.app.example.co.uk", "*.pr-1.app.try.example.net acme.pr-1.app.try.example.net"},
	} {
		if got := c.InText(c.text); got != c.want || c.InText(got) != got {
			t.Errorf("%s becomes %s, and then %s", c.text, got, c.InText(got))
		}
	}
	for host, n := range map[string]Naming{
		"a.example.org":   {System: "pr-1", Hosts: []string{"*.example.org"}},
		"b.example.org":   {System: "pr-1", Domain: "example.org", Hosts: []string{"*.example.org"}},
		"10.0.0.1":        plain,
		"example.example": moved,
	} {
		if n.Check(host) == nil {
			t.Errorf("%s becomes %s", host, n.Host(host))
		}
	}
}

func TestCopyUsesNothingOutside(t *testing.T) {
	t.Parallel()
	for use, isAllowed := range map[external.Use]bool{
		{Kind: external.UseHost, Name: "pr-1.new.example.org"}:           true,
		{Kind: external.UseHost, Name: "new.example.org"}:                false,
		{Kind: external.UseHost, Name: "pr-1.tenants.example.org"}:       false,
		{Kind: external.UsePath, Name: "/etc/localtime", ReadOnly: true}: true,
		{Kind: external.UsePath, Name: "/srv/exports", ReadOnly: true}:   false,
		{Kind: external.UseNetwork, Name: "proxy"}:                       false,
	} {
		if why := WhyNotForCopy(external.NewUse{Use: use}, Naming{System: "pr-1", Hosts: []string{"*.tenants.example.org"}}, "shop"); why == "" != isAllowed {
			t.Errorf("%v: %q", use, why)
		}
	}
}
