// Package cafile reads the files of certificate authorities that the keys ca_file name.
package cafile

import (
	"crypto/x509"
	"fmt"

	"github.com/starling-mail/starling/internal/base/textfile"
)

// Load reads a file with certificate authorities. If file is empty, it returns nil, which means
// the authorities of the operating system.
func Load(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM([]byte(text)) {
		return nil, fmt.Errorf("%s contains no certificate", file)
	}
	return pool, nil
}
