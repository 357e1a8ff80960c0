package compose

import (
	"strings"
	"testing"
)

func TestIsPassword(t *testing.T) {
	for want, assignments := range map[bool][]string{
		true: {
			"POSTGRES_PASSWORD=postgres", "PASSWORD=x", "PGPASSWORD=x", "DB_PASS=x", "DBPASS=x", "MYSQL_PWD=x", "DB_PASSWORD=123456",
			"JWT_SECRET=x", "API_TOKEN=x", "APP_KEY=base64:eA==", "SECRET_KEY_BASE=0a1b", "AWS_SECRET_ACCESS_KEY=/K7MDENG/bPxRfiCY",
			"DB_PASSWORD_PROD=x", "DB_PASSWORD_2=x", "database__connection__password=x", "spring.datasource.password=x", "clientSecret=x",
			"APIKEY=x", "NONCE_SALT=x", "DB_PASSWORD=pa$$word", "DB_PASSWORD=pa$word", "DB_PASSWORD=two words",
			"DATABASE_URL=postgres://app:x@db/app", "REDIS_URL=redis://:x@cache", "DATABASE_URL=postgres://${USER}:x@${HOST}/app",
			"DSN=app:x@tcp(db:3306)/app", "ConnectionStrings__Main=Host=db;Password=x;", "DSN=host=db password=x",
			"URL=jdbc:mysql://db/app?user=app&password=x", "JAVA_OPTS=-Xmx1g -Ddb.password=x", "HOOK=https://hook.test/?token=x",
			"PEM=-----BEGIN PRIVATE KEY-----\nMIIE", "NEO4J_AUTH=neo4j/x", "REDIS_AUTH=x", "RABBITMQ_ERLANG_COOKIE=x", "PASSWORD=$$ECRET1",
		},
		false: {
			"DB_PASSWORD=", "DB_PASSWORD= ", "DB_PASSWORD=${DB_PASSWORD}", "DB_PASSWORD=$PW", "DB_PASSWORD=${PW:?set it}",
			"DB_PASSWORD=${PW:-changeme}", "CREDENTIALS=${USER}:${PW}", "DB_PASSWORD_FILE=/run/secrets/db", "DB_PASSWORD_FILE=db",
			"TLS_KEY=/etc/tls/tls.key", "TLS_KEY=./key", "SSL_KEY=server.pem", "GOOGLE_APPLICATION_CREDENTIALS=/gcp/account.json",
			"ALLOW_EMPTY_PASSWORD=yes", "MYSQL_RANDOM_ROOT_PASSWORD=1", "TOKEN_TTL=3600", "PASSWORD_MIN_LENGTH=8", "PASSWORD_ROUNDS=10000",
			"PUBLIC_KEY=x", "STRIPE_PUBLISHABLE_KEY=x", "AWS_ACCESS_KEY_ID=x", "SECRET_NAME=db", "PASSWORD_RESET_URL=https://shop.test/reset",
			"KEYCLOAK_ADMIN=admin", "MONKEY=x", "BYPASS=x", "PWD=/src", "PROXY_PASS=http://web", "TZ=UTC", "POSTGRES_USER=app",
			"DATABASE_URL=postgres://app@db:5432/app", "DATABASE_URL=postgres://app:${PW}@db/app", "DSN=Host=db;Password=${PW};",
			"URL=http://web:8080/users/a@b.test", "OPTS=--ask-password=false", "NEO4J_AUTH=none", "SMTP_AUTH=login",
			"SECRET_LOCAL_HOSTNAME=web", "PASSWORD=$$DB_PASSWORD", "PASSWORD=$$(cat /a)", "START=run --password=$${DB_PASSWORD}",
		},
	} {
		for _, assignment := range assignments {
			if name, value, _ := strings.Cut(assignment, "="); IsPassword(name, value) != want {
				t.Errorf("IsPassword(%q, %q) = %v", name, value, !want)
			}
		}
	}
}
