//go:build matrix

package kafka_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// secured is a broker with an authorizer. Clients that do not log in are superusers; the others have only the ACLs that a test grants.
type secured struct {
	*services.Server
	roots *x509.CertPool
}

func startSecured(t *testing.T) secured {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)

	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "broker"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}

	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)

	chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(chain))

	oneLine := func(text []byte) string { return strings.ReplaceAll(string(text), "\n", `\n`) }
	const login = ".sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;"
	return secured{roots: roots, Server: startNode(t, []string{"SSL", "SASL_SSL"},
		"ssl.keystore.type=PEM",
		"ssl.keystore.certificate.chain="+oneLine(chain),
		"ssl.keystore.key="+oneLine(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})),
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
		"listener.name.sasl_ssl.scram-sha-256"+login,
		"listener.name.sasl_ssl.scram-sha-512"+login,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	)}
}

func (b secured) endpoint(protocol string) endpoint {
	return endpoint{b.Listener(protocol), []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: b.roots})}}
}

// mechanism is a SCRAM mechanism, numbered as in Kafka's protocol.
type mechanism int8

const (
	scramSHA256 mechanism = 1
	scramSHA512 mechanism = 2
)

func (b secured) login(m mechanism, name, password string) endpoint {
	auth := scram.Auth{User: name, Pass: password}
	if m == scramSHA256 {
		return b.endpoint("SASL_SSL").with(kgo.SASL(auth.AsSha256Mechanism()))
	}
	return b.endpoint("SASL_SSL").with(kgo.SASL(auth.AsSha512Mechanism()))
}

// user is a SCRAM user of one service.
type user struct {
	endpoint
	name    string
	service *service
}

// newUser creates a user without ACLs, and waits until it can log in.
func (b secured) newUser(s *service, m mechanism) user {
	const iterations = 4096
	name := "user_" + rand.Text()
	password := rand.Text()
	salt := []byte(rand.Text())

	hash := sha512.New
	if m == scramSHA256 {
		hash = sha256.New
	}

	salted, err := pbkdf2.Key(hash, password, salt, iterations, hash().Size())
	require.NoError(s.t, err)
	request := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	request.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: name, Mechanism: int8(m), Iterations: iterations, Salt: salt, SaltedPassword: salted}}
	response, err := request.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)
	require.NoError(s.t, kerr.ErrorForCode(response.Results[0].ErrorCode))

	u := user{b.login(m, name, password), name, s}
	client, err := kgo.NewClient(u.with(kgo.SeedBrokers(u.address)).options...)
	require.NoError(s.t, err)
	defer client.Close()

	s.await("the new user's login", func() error { return client.Ping(s.t.Context()) })
	return u
}

// acl is an operation on the service's topic or group.
type acl struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

var (
	readTopic     = acl{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}
	writeTopic    = acl{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}
	createTopic   = acl{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}
	describeTopic = acl{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	readGroup     = acl{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}
	describeGroup = acl{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}
)

// grant adds the ACLs, and waits until the broker enforces them.
func (u user) grant(acls ...acl) user {
	s := u.service
	principal := "User:" + u.name
	for _, a := range acls {
		create := kmsg.NewPtrCreateACLsRequest()
		create.Creations = []kmsg.CreateACLsRequestCreation{{
			ResourceType: a.resource, ResourceName: s.Name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: principal, Host: "*", Operation: a.operation, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}

		created, err := create.RequestWith(s.t.Context(), s.Client)
		require.NoError(s.t, err)
		require.NoError(s.t, kerr.ErrorForCode(created.Results[0].ErrorCode))

		describe := kmsg.NewPtrDescribeACLsRequest()
		describe.ResourceType = a.resource
		describe.Principal = &principal
		describe.Operation = a.operation
		describe.PermissionType = kmsg.ACLPermissionTypeAllow

		s.await("the new ACL", func() error {
			described, err := describe.RequestWith(s.t.Context(), s.Client)
			if err == nil && len(described.Resources) == 0 {
				err = errors.New("the broker does not know the ACL")
			}
			return err
		})
	}

	return u
}
