package textfile

import "testing"

func TestDecode(t *testing.T) {
	for _, saved := range []string{
		"aé\nb\n", "aé\r\nb\r\n", "aé\rb\r", "\ufeffaé\r\nb\n",
		"\xff\xfea\x00\xe9\x00\r\x00\n\x00b\x00\n\x00",
		"\xfe\xff\x00a\x00\xe9\x00\n\x00b\x00\n",
	} {
		if got := Decode([]byte(saved)); got != "aé\nb\n" {
			t.Errorf("%q gives %q", saved, got)
		}
	}
	for _, other := range []string{"", "a", " a \t", "caf\xe9"} {
		if got := Decode([]byte(other)); got != other {
			t.Errorf("%q became %q", other, got)
		}
	}
}
