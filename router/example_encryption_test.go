package router_test

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A keyring encrypts payloads with AES-GCM. A ciphertext starts with the version of its key, so
// stored messages remain readable after a rotation. The nonces are random, so a key must encrypt
// fewer than 2^32 messages.
type keyring struct {
	current byte
	keys    map[byte]cipher.AEAD
}

// rotate adds a key, and uses it for new messages.
func (k *keyring) rotate(version byte, key []byte) error {
	block, err := aes.NewCipher(key)
	if err != nil {
		return err
	}

	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return err
	}

	k.current = version
	k.keys[version] = aead
	return nil
}

func (k *keyring) encrypt(plaintext []byte) []byte {
	return k.keys[k.current].Seal([]byte{k.current}, nil, plaintext, nil)
}

func (k *keyring) decrypt(payload []byte) ([]byte, error) {
	if len(payload) == 0 || k.keys[payload[0]] == nil {
		return nil, errors.New("the payload's encryption key is unknown")
	}
	return k.keys[payload[0]].Open(nil, nil, payload[1:], nil)
}

// The producer encrypts the payload before it enters the outbox, and the handler decrypts it. The
// tables and the broker hold only ciphertext, even if the message is retried or becomes dead.
func Example_encryption() {
	key := make([]byte, 32) // a service loads its keys from a secret store
	if _, err := rand.Read(key); err != nil {
		panic(err)
	}

	keys := &keyring{keys: map[byte]cipher.AEAD{}}
	if err := keys.rotate(1, key); err != nil {
		panic(err)
	}

	ctx := context.Background()
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)

	db := openDatabase()
	defer db.Close()
	work := uow.New(uow.SQL(db), dialect.SQLite)
	outbox := outboxstore.New(work)

	r, err := router.New(router.Config{
		Inbox: inboxstore.New(work), EnableInbox: router.On,
		Outbox: outbox, EnableOutbox: router.On, Publisher: broker,
	}, nil)
	if err != nil {
		panic(err)
	}

	handled := make(chan string, 1)
	r.AddConsumerHandler("payouts", "payout_requested", broker, func(msg *message.Message) error {
		plaintext, err := keys.decrypt(msg.Payload)
		if err != nil {
			return err
		}
		handled <- string(plaintext)
		return nil
	})

	ended := make(chan error)
	go func() { ended <- r.Run(ctx) }()

	select {
	case <-r.Running():
	case err := <-ended:
		panic(err)
	}

	// Encrypt once, outside any retry. Each call returns another ciphertext, and the outbox
	// rejects a second payload with the same ID.
	payload := keys.encrypt([]byte(`{"account":"12345678"}`))
	err = work.Do(ctx, func(ctx context.Context) error {
		return outbox.Publisher().Publish("payout_requested", message.NewMessageWithContext(ctx, "payout-1", payload))
	})
	if err != nil {
		panic(err)
	}

	fmt.Println("handled:", <-handled)
	if err := r.Close(); err != nil {
		panic(err)
	}

	fmt.Println("ended:", <-ended)
	// Output:
	// handled: {"account":"12345678"}
	// ended: <nil>
}
