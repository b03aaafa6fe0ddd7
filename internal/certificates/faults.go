package certificates

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/config"
)

// pairFault replaces err, with which a certificate and its key were refused, by the cause that the
// administrator can remove, if it is a known one.
func pairFault(p config.Certificate, cert, key []byte, err error) error {
	if fault := formatFault(cert, "openssl x509 -inform der"); fault != "" {
		return fmt.Errorf("%s %s", p.Cert, fault)
	}
	if fault := formatFault(key, "openssl pkey -inform der"); fault != "" {
		return fmt.Errorf("%s %s", p.Key, fault)
	}
	for _, block := range pemBlocks(key) {
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED") {
			return fmt.Errorf("the key has a passphrase, which nobody can enter when the server starts; "+
				"write a copy without it by: openssl pkey -in %s -out FILE", p.Key)
		}
	}
	chain := certificatesIn(cert)
	for i, c := range chain {
		alone := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
		if _, err := tls.X509KeyPair(alone, key); err == nil && i > 0 {
			return fmt.Errorf("the certificates are in the wrong order: the server's own is number %d of %d, "+
				"and must be the first, followed by the one that has issued it", i+1, len(chain))
		}
	}
	return err
}

// formatFault returns why a file cannot be read as PEM, or nothing. convert is the command that
// converts it from DER.
func formatFault(text []byte, convert string) string {
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return "is empty"
	case bytes.Contains(text, []byte("-----\r")) && !bytes.Contains(text, []byte("\n")):
		return "has line ends that only very old programs use (CR): save it with the line ends of Unix or Windows"
	case bytes.HasPrefix(text, []byte("\xef\xbb\xbf")):
		return "begins with a byte-order mark, which editors on Windows add: save it as plain text (ANSI, or UTF-8 without BOM)"
	case bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")):
		return "is in UTF-16: save it as plain text (ANSI, or UTF-8 without BOM)"
	case bytes.HasPrefix(text, []byte{0x30}) && !bytes.Contains(text, []byte("-----BEGIN")):
		return "is not in PEM, but in a binary format: convert it by " + convert +
			", or for a file in PKCS #12 (.pfx, .p12) by openssl pkcs12 -nodes"
	}
	return ""
}

// pemBlocks returns the blocks of a PEM file.
func pemBlocks(text []byte) (list []*pem.Block) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list = append(list, block)
	}
	return list
}

// certificatesIn returns the certificates in a PEM file, without unreadable ones.
func certificatesIn(text []byte) (list []*x509.Certificate) {
	for _, block := range pemBlocks(text) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, c)
		}
	}
	return list
}
