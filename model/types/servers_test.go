package types

import "testing"

func TestCheckLoad(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		from, to string
		loads    bool
	}{
		{"postgresql 15.8", "postgresql 15.1", true},
		{"postgresql 15.8", "postgresql 18.0", true},
		{"postgresql 18beta1", "postgresql 17.2", false},
		{"postgresql 10.1", "postgresql 9.6.24", false},
		{"mariadb 11.4.2", "mariadb 10.11.6", false},
		{"mariadb 10.11.6", "mysql 26.7.0", false},
		{"mysql 8.4.2", "mariadb 10.11.6", false},
		{"mysql 8.4.2", "mysql 8.0.33", false},
		{"mysql 8.0.40", "mysql 8.0.33", true},
		{"mysql 8.4.2", "mysql 9.1.0", true},
		{"mariadb 10.11.6", "mariadb 10.6.2", true},
		{"mysql 9.1.0", "mysql 8.4.2", false},
		{"redis 7.0.15", "valkey 9.0.3", true},
		{"redis 7.2.4", "redis 7.0.15", false},
		{"redis 8.0.1", "redis 7.4.0", true},
		{"redis 7.4.0", "valkey 9.0.3", false},
		{"valkey 8.1.0", "redis 7.2.4", true},
		{"valkey 9.0.3", "redis 8.8.0", false},
		{"", "postgresql 15.8", true},
		{"postgresql 18.0", "postgresql devel", true},
		{"keydb 6.3", "redis 7.0.15", true},
	} {
		if err := CheckLoad(x.from, x.to); (err == nil) != x.loads {
			t.Errorf("%q on %q: %v", x.from, x.to, err)
		}
	}
}

func FuzzCheckLoad(f *testing.F) {
	f.Add("redis 7.0.15")
	f.Fuzz(func(t *testing.T, server string) {
		if err := CheckLoad(server, server); err != nil {
			t.Fatal(err)
		}
	})
}
