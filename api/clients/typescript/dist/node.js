// One node: its connections, and one request that notices when the node falls silent.
import http from 'node:http';
import https from 'node:https';
import { isIP } from 'node:net';
import { checkServerIdentity, TLSSocket } from 'node:tls';
import { ClientError } from './errors.js';
import { Latch } from './latch.js';
import * as limits from './limits.js';
export const SILENT = { cause: 'silent', text: 'the node is silent' };
export const LATE = { cause: 'late', text: 'no answer in time' };
export class Node {
    url;
    #target;
    #agent;
    #heard = -Infinity;
    #missed = -Infinity;
    #unready = -Infinity;
    #probe;
    constructor(url, tls) {
        this.url = url;
        const target = URL.canParse(url) ? new URL(url) : undefined;
        if (target?.username || target?.password)
            throw new ClientError('config', 'a URL cannot have a user: give an access key and a secret key');
        if (!target || !['http:', 'https:'].includes(target.protocol) || target.search || target.hash) {
            throw new ClientError('config', `'${url}' is not the URL of a node, such as http://127.0.0.1:8082`);
        }
        if (tls && target.protocol === 'http:')
            throw new ClientError('config', `${url} has no TLS, but other settings ask for it: write https://`);
        this.#target = target;
        const pool = { keepAlive: true, timeout: limits.IDLE_MAX, maxFreeSockets: limits.IDLE_CONNECTIONS_MAX };
        const name = tls?.serverName;
        const named = name === undefined
            ? {}
            : {
                servername: isIP(name) ? '' : name,
                checkServerIdentity: (_, certificate) => checkServerIdentity(name, certificate),
            };
        this.#agent = tls ? new https.Agent({ ...pool, ...named, secureContext: tls.context }) : new http.Agent(pool);
    }
    get avoidedUntil() {
        return this.#missed + limits.AVOID;
    }
    /** Whether a recent probe has found that the node lacks a leader or entries, as when it is cut off from its peers. */
    get isUnready() {
        return performance.now() - this.#unready < 2 * limits.QUIET;
    }
    /** `patience` is the time for opening a connection. `abandoned` ends the request in any state. */
    async request(path, body, headers, patience, watch, abandoned) {
        const began = performance.now();
        const ended = new Latch();
        const state = { isOpen: false };
        const end = (result) => {
            state.result ??= result;
            ended.set();
        };
        const request = (this.#target.protocol === 'https:' ? https : http).request(this.#target, {
            path: this.#target.pathname.replace(/\/+$/, '') + path,
            method: body === undefined ? 'GET' : 'POST',
            headers,
            agent: this.#agent,
        });
        const fail = (error) => {
            const isDistrusted = request.socket instanceof TLSSocket && Boolean(request.socket.authorizationError);
            const isClosed = state.isOpen || error.code === 'ECONNRESET';
            const mayWantTls = error.code === 'ECONNRESET' && this.#target.protocol === 'http:';
            end({
                cause: isDistrusted ? 'distrusted' : isClosed ? 'closed' : 'unreachable',
                text: mayWantTls
                    ? 'the connection was closed: the node has stopped, or accepts only https://'
                    : error.code?.startsWith('HPE_')
                        ? 'the answer is not HTTP/1: give the HTTP port of the node'
                        : error.message || String(error.code),
                wasSent: state.isOpen,
            });
        };
        request.on('error', fail);
        request.once('socket', (socket) => {
            if (request.reusedSocket)
                state.isOpen = true;
            else
                socket.once(socket instanceof TLSSocket ? 'secureConnect' : 'connect', () => (state.isOpen = true));
        });
        const pieces = [];
        request.once('response', (response) => {
            response.on('error', fail);
            response.on('data', (piece) => pieces.push(piece));
            response.once('end', () => end({ status: response.statusCode ?? 0, content: Buffer.concat(pieces).toString() }));
        });
        let uploaded = began;
        const upload = (rest) => {
            if (!rest || rest.length <= limits.UPLOAD_PIECE_BYTES)
                return void request.end(rest);
            request.write(rest.subarray(0, limits.UPLOAD_PIECE_BYTES), (error) => {
                if (error)
                    return;
                uploaded = performance.now();
                upload(rest.subarray(limits.UPLOAD_PIECE_BYTES));
            });
        };
        if (body)
            request.setHeader('content-length', body.length);
        upload(body);
        while (!state.result) {
            const [arrived, uploadedBefore] = [pieces.length, uploaded];
            if (await ended.wait(limits.QUIET))
                continue;
            // Timers run before sockets. After a handler has blocked the event loop, the answer may be there already.
            await new Promise(setImmediate);
            if (state.result)
                break;
            // A body or an answer that still moves may take any time: its repeat would be as slow.
            if ((pieces.length > arrived || uploaded > uploadedBefore) && !abandoned?.isSet)
                continue;
            if (abandoned?.isSet)
                end({ ...LATE, wasSent: state.isOpen });
            else if (state.isOpen)
                void watch(uploaded).then((miss) => miss && end({ ...miss, wasSent: true }));
            else if (performance.now() - began >= patience)
                end({ ...SILENT, wasSent: false });
        }
        if ('status' in state.result) {
            this.#heard = performance.now();
            this.#missed = -Infinity;
            // A refusal can come before the end of the body. The rest must not use the link.
            if (!request.writableEnded)
                request.destroy();
        }
        else {
            request.destroy();
            // The other connections to this node have mostly met the same fate.
            this.close();
            if (state.result.cause === 'silent')
                this.#missed = performance.now();
        }
        return state.result;
    }
    /** Whether the node shows that it lives. */
    async lives(patience, abandoned) {
        return this.#heard > performance.now() - limits.QUIET || this.#ask(patience, abandoned);
    }
    /** Whether the node is silent, or says that it is not ready. A recent answer does not show that it is ready. */
    async provesUnready(patience, abandoned) {
        return this.isUnready || !(await this.#ask(patience, abandoned)) || this.isUnready;
    }
    /** Whether the node lives. Requests that wait at the same time share one probe. */
    #ask(patience, abandoned) {
        const asked = performance.now();
        const watch = async () => (performance.now() - asked >= patience ? SILENT : undefined);
        this.#probe ??= this.request('/readyz', undefined, {}, patience, watch, abandoned)
            .then((result) => {
            // A node at its limit of connections closes new ones, and still answers the waiting requests.
            if (!('status' in result))
                return result.cause === 'closed';
            this.#unready = result.status === 503 ? performance.now() : -Infinity;
            return true;
        })
            .finally(() => (this.#probe = undefined));
        return this.#probe;
    }
    /** Closes the idle connections. */
    close() {
        for (const socket of Object.values(this.#agent.freeSockets).flat())
            socket?.destroy();
    }
}
