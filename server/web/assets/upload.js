// Uploads a file to the image library. The browser streams it from the disk.
import {isOVF, pack} from './ova.js';

(() => {
	const form = document.getElementById('upload'), fields = form.elements;
	const button = form.querySelector('button'), bar = form.querySelector('progress'), status = form.querySelector('[role=status]');
	const headBytes = 64 << 10;
	const keepAliveMs = 10000;
	let request = null, keptAlive = 0;

	const showStatus = (text, failed) => { status.textContent = text; status.classList.toggle('bad', !!failed); };
	const put = (query, body, progress) => new Promise((resolve, reject) => {
		const r = request = new XMLHttpRequest(); // fetch reports no progress
		r.open('PUT', '/api/v1/images/' + encodeURIComponent(fields.image.value.trim()) + '?' + new URLSearchParams(query));
		r.setRequestHeader('Content-Type', 'application/octet-stream');
		r.responseType = 'json';
		r.upload.onprogress = progress;
		r.onload = () => r.status === 200 && r.response ? resolve(r.response) : reject(new Error(r.response?.message?.replace(/^refused: /, '') ||
			`The server or a proxy answered with HTTP status ${r.status}.` + (r.status === 413 ? ' Raise the size limit of the proxy.' : '')));
		r.onerror = () => reject(new Error('The connection was lost, or the file could not be read. If the host ended the upload, Tasks shows why.'));
		r.onabort = () => reject(new Error('The upload was cancelled.'));
		r.send(body);
	});
	const progress = (e) => {
		if (Date.now() - keptAlive > keepAliveMs) { // the session is not idle while the upload makes progress
			keptAlive = Date.now();
			fetch('/images/keep-alive', {method: 'POST'}).catch(() => {});
		}
		bar.value = e.loaded / e.total;
		fields.cancel.disabled = e.loaded === e.total;
		showStatus(e.loaded === e.total ? 'Verifying and storing…' : `${Math.floor(100 * bar.value)} % uploaded. Keep this page open.`);
	};
	const busy = (is) => {
		for (const f of fields) f.disabled = is && f !== fields.cancel;
		fields.cancel.hidden = bar.hidden = !is;
		bar.value = 0;
		document.body.toggleAttribute('data-uploading', is);
	};

	fields.file.addEventListener('change', () => {
		const files = [...fields.file.files];
		fields.image.value = (files.find(isOVF)?.name.replace(/ovf$/i, 'ova') || files[0]?.name || '').replace(/[^\w.+-]+/g, '-').replace(/-+\./g, '.').replace(/^[._+-]+(?=.*\.)/, '').replace(/^\./, 'image.');
	});
	fields.cancel.addEventListener('click', () => request?.abort());
	window.addEventListener('beforeunload', (e) => { if (request) e.preventDefault(); });
	form.addEventListener('submit', async (e) => {
		e.preventDefault();
		const files = [...fields.file.files], packed = files.length > 1 || isOVF(files[0]);
		const sha256 = fields.sha256.value.trim().split(/\s/)[0]; // also takes a line of sha256sum
		busy(true);
		showStatus('Checking…');
		try {
			if (packed && sha256) throw new Error('A checksum applies to a single file. To verify an OVF, select its .mf file too.');
			const file = packed ? await pack(files) : files[0], query = {size_bytes: file.size, sha256};
			await put({...query, dry_run: true}, file.slice(0, headBytes), null); // browsers may hide a rejection that comes in the middle of a request
			const image = await put(query, file, progress);
			form.reset();
			showStatus(`${image.name} was uploaded.`);
			request = null;
			if ('import' in form.dataset && image.kind !== 'iso') location.href = `/images/${encodeURIComponent(image.name)}/import`;
		} catch (failure) {
			showStatus(`Not uploaded: ${failure.message}`, true);
		}
		request = null;
		busy(false);
	});
	busy(false);
})();
