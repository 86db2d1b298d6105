"""Three SMTP servers: plain, STARTTLS and TLS. Prints their ports, and then each mail, as lines of JSON."""
import asyncio, email, email.policy, json, ssl, sys

from aiosmtpd.smtp import SMTP, AuthResult


class Sink:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if refusal := {"gone@example.org": "550 no such user", "busy@example.org": "450 try later"}.get(address):
            return refusal
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        print(json.dumps({"To": envelope.rcpt_tos, "Subject": mail["Subject"].strip(), "Type": mail.get_content_type(),
                          "Body": mail.get_content(), "Login": bool(session.authenticated)}), flush=True)
        return "250 OK"


def login(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"me@example.org", b"canary"), handled=False)


async def serve(tls=None, **options):
    server = await asyncio.get_running_loop().create_server(
        lambda: SMTP(Sink(), hostname="sink", authenticator=login, **options), "127.0.0.1", 0, ssl=tls)
    return server.sockets[0].getsockname()[1]


async def main():
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(sys.argv[1])
    print(json.dumps({"Plain": await serve(), "StartTLS": await serve(tls_context=tls),
                      "TLS": await serve(tls, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"])}), flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
