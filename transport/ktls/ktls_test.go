package ktls

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// meet has us shake hands with plain crypto/tls, which should be beta, and says hello at once.
func meet(t *testing.T, ours, theirs string, server bool) (net.Conn, *session, error) {
	l := must(net.Listen("tcp4", "127.0.0.1:0"))
	defer l.Close()
	a := must(net.Dial("tcp4", l.Addr().String()))
	b := must(l.Accept())
	t.Cleanup(func() { a.Close() })
	conf := &tls.Config{InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert}
	if theirs != "" {
		conf.Certificates = []tls.Certificate{must(Load(Keys{}, theirs)).client.own}
	}
	peer := tls.Server(b, conf)
	if server {
		peer = tls.Client(b, conf)
	}
	go func() {
		defer b.Close()
		peer.Write([]byte("hello"))
	}()
	k, err := must(Load(Keys{}, ours)).handshake(a, "beta", server)
	return a, k, err
}

// What the kernel would be given opens the first record, which is still in the socket.
func TestHandOver(t *testing.T) {
	ca := ktlstest.New(t)
	for _, server := range []bool{false, true} {
		c, k, err := meet(t, ca.Node("alpha", ca), ca.Node("beta", ca), server)
		if err != nil {
			t.Fatal(err)
		}
		record := must(io.ReadAll(c))
		if want := 5 + len("hello") + 1 + 16; len(record) != want {
			t.Fatalf("server %v: %d bytes are left, want %d", server, len(record), want)
		}
		if k.suite != tls.TLS_AES_128_GCM_SHA256 { // a processor without AES; the library exports no other cipher
			continue
		}
		info := suites[k.suite].cryptoInfo(k.receive)
		iv, key, salt := info[4:12], info[12:28], info[28:32]
		text, err := must(cipher.NewGCM(must(aes.NewCipher(key)))).Open(nil, slices.Concat(salt, iv), record[5:], record[:5])
		if err != nil || string(text) != "hello\x17" {
			t.Errorf("server %v: %q, %v", server, text, err)
		}
	}
}

func TestWhoIsBelieved(t *testing.T) {
	ca, other := ktlstest.New(t), ktlstest.New(t)
	commonNameOnly := func(c *x509.Certificate) { c.DNSNames = nil }
	for name, c := range map[string]struct{ peer, refused string }{
		"common name":         {ca.Node("beta", ca, commonNameOnly), ""},
		"another common name": {ca.Node("gamma", ca, commonNameOnly), "not beta"},
		"another name":        {ca.Node("beta", ca, func(c *x509.Certificate) { c.DNSNames[0] = "gamma" }), "not beta"},
		"another authority":   {other.Node("beta", ca), "unknown authority"},
		"expired":             {ca.Node("beta", ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }), "expired"},
		"revoked":             {ca.Node("beta", ca, func(c *x509.Certificate) { c.SerialNumber = ktlstest.Revoked }), "revoked"},
		"none":                {"", "tls: "},
	} {
		for _, server := range []bool{false, true} {
			_, _, err := meet(t, ca.Node("alpha", ca), c.peer, server)
			if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%s, server %v: %v, want %q", name, server, err, c.refused)
			}
		}
	}
}

// A file that is named and of no use is an error: an empty trust store is not the system's.
func TestLoad(t *testing.T) {
	ca := ktlstest.New(t)
	for _, name := range []string{"tlshd.conf", "truststore", "crl", "certificate", "private_key"} {
		for _, spoil := range []func(string) error{os.Remove, func(f string) error { return os.Truncate(f, 0) }} {
			conf := ca.Node("alpha", ca)
			must(Load(Keys{}, conf+".not", conf))
			file := filepath.Join(filepath.Dir(conf), name)
			if err := spoil(file); err != nil {
				t.Fatal(err)
			}
			if _, err := Load(Keys{}, conf); err == nil || !strings.Contains(err.Error(), file) {
				t.Errorf("without %s: %v", name, err)
			}
		}
	}
}
