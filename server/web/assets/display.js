// A guest's screen: paints the frames that the server sends, and sends what is done with keyboard and mouse. Package display describes both.
// noVNC knows what browsers and their systems do to keys: AltGr on Windows, Caps Lock on a Mac, releases that never come.
import Keyboard from './novnc/core/input/keyboard.js';
import scancodes from './novnc/core/input/xtscancodes.js';

const box = document.getElementById('display'), state = document.getElementById('display-state'), at = box.dataset;
const canvas = document.createElement('canvas'), paint = canvas.getContext('2d', {alpha: false});
Object.assign(canvas, {width: 640, height: 480, tabIndex: 0});
canvas.setAttribute('role', 'application');
canvas.setAttribute('aria-label', 'Screen of ' + at.name);
canvas.setAttribute('aria-describedby', 'display-help');
box.replaceChildren(canvas);

const notes = {input: '', frame: '', host: '', lights: ''};
const showStatus = (more) => {
	const text = Object.values(Object.assign(notes, more)).filter(Boolean).join(' ');
	if (state.textContent !== text) state.textContent = text;
};
const mayBeLost = 'Your last input may have been lost.';
if (document.getElementById('notice')?.dataset.stays) showStatus({input: mayBeLost}); // the page has come from a member that died

// A frame that is not the guest's present one is dimmed.
let after = '', host = '', source = null, receivedAt = 0, painted = Promise.resolve();
const away = (why) => { box.classList.add('away'); showStatus({frame: 'The screen is unavailable. ' + why}); };
const decode = (part) => createImageBitmap(new Blob([Uint8Array.from(atob(part.png), (c) => c.charCodeAt(0))], {type: 'image/png'}));
const show = async (p) => {
	const parts = p.parts || [], images = await Promise.all(parts.map(decode));
	if (canvas.width !== p.width || canvas.height !== p.height) Object.assign(canvas, {width: p.width, height: p.height});
	images.forEach((image, i) => { paint.drawImage(image, parts[i].x, parts[i].y); image.close(); });
	box.classList.remove('away');
	if (host && host !== p.host) showStatus({host: `The guest moved to ${p.host}.`});
	host = p.host;
	showStatus({frame: p.blank ? `${at.name} has not initialized its screen.` : '', lights: p.caps_lock ? `Caps Lock is on in ${at.name}.` : ''});
};
const listen = () => {
	source?.close();
	source = null;
	if (document.hidden) return; // browsers open few connections to one server
	receivedAt = Date.now();
	const mine = source = new EventSource(at.screen + '?' + new URLSearchParams({after}));
	const on = (event, then) => mine.addEventListener(event, (e) => {
		receivedAt = Date.now();
		const data = JSON.parse(e.data);
		if (data.next) after = data.next;
		painted = painted.then(() => then(data)).catch(() => { after = ''; again('A screen update could not be decoded.'); });
	});
	on('picture', show);
	on('waits', away);
	mine.addEventListener('again', listen);
	mine.onerror = () => again('This member is not responding.');
};
const again = (why) => {
	source?.close();
	source = null;
	away(why);
	setTimeout(() => { if (!source) listen(); }, 1000);
};
document.addEventListener('visibilitychange', listen);
window.addEventListener('pagehide', () => source?.close());
setInterval(() => { if (source && Date.now() - receivedAt > 20000) again('This member is not responding.'); }, 1000);
listen();

// Events are numbered, so those that a failover may have swallowed are sent again, and count once.
const viewer = 1 + Math.floor(Math.random() * 2 ** 52), atOnce = 64, pause = 60, againFor = 20000, motionMax = 2048;
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
let hold = 0, buttons = 0, sent = 0, waiting = [], sending = false;
// deliver returns why the guest may not have the events; '': it has them for good.
const deliver = async (events) => {
	const body = JSON.stringify({viewer, first: sent + 1, events}), signal = AbortSignal.timeout(againFor);
	sent += events.length;
	for (let why = 'This member is not responding.'; ; await sleep(200)) {
		const r = await fetch(at.input, {method: 'POST', body, signal, keepalive: true}).catch(() => null);
		if (r && (r.redirected || r.status === 401)) { location.reload(); return 'Log in again.'; }
		if (r?.ok) return '';
		if (r) why = (await r.json().catch(() => ({}))).message || why;
		if (signal.aborted || r && ![429, 502, 503, 504].includes(r.status)) return why;
	}
};
const moves = (e) => e && (e.dx || e.dy);
const send = async (more) => {
	const e = {hold, buttons, ...more}, last = waiting.at(-1);
	const near = (a, b) => Math.abs(a + b) <= motionMax;
	if (moves(e) && moves(last) && e.hold === last.hold && e.buttons === last.buttons && near(e.dx, last.dx) && near(e.dy, last.dy)) {
		last.dx += e.dx;
		last.dy += e.dy;
	} else waiting.push(e);
	if (sending) return;
	for (sending = true; waiting.length; await sleep(pause)) {
		const events = waiting.splice(0, atOnce), before = notes.input;
		const slow = setTimeout(() => showStatus({input: 'Sending your input…'}), 1000);
		const why = await deliver(events);
		clearTimeout(slow);
		if (why) waiting = []; // half a password with its Enter is worse than none
		showStatus({input: why ? `${mayBeLost} ${why}` : events.some((e) => e.key) ? '' : before}); // a warning stays until a key has arrived
	}
	sending = false;
};
// The guest releases held keys and buttons unless they are refreshed.
setInterval(() => { if ((hold || buttons) && !sending) send(); }, 1000);

const modifiers = ['ControlLeft', 'ShiftLeft', 'AltLeft', 'MetaLeft', 'ControlRight', 'ShiftRight', 'AltRight', 'MetaRight'];
const bit = (code) => modifiers.includes(code) ? 1 << modifiers.indexOf(code) : 0;
const ctrl = bit('ControlLeft'), alt = bit('AltLeft');
const place = (code) => scancodes[code] > 0xff ? scancodes[code] & 0x7f | 0x80 : scancodes[code] || 0;
const latches = new Map(); // buttons that hold a modifier for the next key
const strike = (key, also) => {
	for (const [b, modifier] of latches) {
		if (b.getAttribute('aria-pressed') === 'true') also |= modifier;
		b.setAttribute('aria-pressed', 'false');
	}
	send({key, hold: hold | also});
	if (also) send();
};
const keyboard = new Keyboard(canvas);
keyboard.onkeyevent = (keysym, code, down) => {
	if (bit(code)) {
		const was = hold;
		hold = down ? hold | bit(code) : hold & ~bit(code);
		if (hold !== was) send();
	} else if (down && code === 'Home' && hold & ctrl && hold & alt) {
		document.querySelector('#display-keys button').focus();
	} else if (down && place(code)) {
		strike(place(code), 0);
	} else if (down) {
		showStatus({input: 'The key was not sent because your browser reported no key code.'});
	}
};
canvas.addEventListener('focus', () => keyboard.grab());
canvas.addEventListener('blur', () => {
	keyboard.ungrab();
	if (locked()) document.exitPointerLock();
	release();
});

// The guest's mouse knows motions and no places. So the browser's own pointer is hidden, and can't leave the screen or be somewhere else than
// the guest's. Where a browser does not do that, motions count while the screen has the focus.
let loose = false, turned = 0;
const locked = () => document.pointerLockElement === canvas;
const steers = () => locked() || loose && document.activeElement === canvas;
const release = () => { if (buttons) { buttons = 0; send(); } };
const bound = (n, most) => Math.max(-most, Math.min(most, Math.round(n)));
const pressed = (e) => { if ((e.buttons & 7) !== buttons) { buttons = e.buttons & 7; send(); } };
canvas.addEventListener('mousedown', (e) => {
	e.preventDefault();
	if (steers()) pressed(e);
	canvas.focus({preventScroll: true});
	if (locked()) return;
	if (canvas.requestPointerLock) canvas.requestPointerLock()?.catch(() => {});
	else loose = true;
});
document.addEventListener('pointerlockerror', () => { loose = true; });
document.addEventListener('pointerlockchange', () => { loose = false; release(); });
window.addEventListener('mouseup', (e) => { if (buttons) pressed(e); });
canvas.addEventListener('mousemove', (e) => {
	const motion = {dx: bound(e.movementX, motionMax), dy: bound(e.movementY, motionMax)};
	if (steers() && moves(motion)) send(motion);
});
canvas.addEventListener('wheel', (e) => {
	if (!steers()) return;
	e.preventDefault();
	turned += e.deltaMode ? 100 * Math.sign(e.deltaY) : e.deltaY; // about that many pixels are one notch
	const wheel = bound(turned / 100, 7);
	if (wheel) { turned = 0; send({wheel}); }
}, {passive: false});
canvas.addEventListener('contextmenu', (e) => e.preventDefault());

const button = (text, label, then) => {
	const b = Object.assign(document.createElement('button'), {type: 'button', textContent: text});
	b.setAttribute('aria-label', label);
	b.addEventListener('click', () => { then(b); canvas.focus({preventScroll: true}); });
	document.getElementById('display-keys').append(b);
	return b;
};
for (const [name, code, also] of [['Ctrl+Alt+Del', 'Delete', ctrl | alt], ['Esc', 'Escape', 0], ['Alt+Tab', 'Tab', alt], ['Windows', '', bit('MetaLeft')]]) {
	button(name, 'Send ' + name, () => strike(place(code), also));
}
for (const [name, modifier] of [['Ctrl', ctrl], ['Alt', alt], ['Windows', bit('MetaLeft')]]) {
	const b = button(name + ' + …', `Hold ${name} for the next key`, (b) => b.setAttribute('aria-pressed', b.getAttribute('aria-pressed') !== 'true'));
	b.setAttribute('aria-pressed', 'false');
	latches.set(b, modifier);
}
