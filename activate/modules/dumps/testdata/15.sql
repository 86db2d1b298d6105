--
-- PostgreSQL database dump
--

\restrict oKOeGg7Nm48vUJbGpSnIeRZdtc1vpezuAJw69zq1lPhj10xt78zaAV6xXLWCT7Z

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: empty; Type: TABLE; Schema: public; Owner: postgres
--

CREATE TABLE public.empty (
);


ALTER TABLE public.empty OWNER TO postgres;

--
-- Name: fruit; Type: TABLE; Schema: public; Owner: postgres
--

CREATE TABLE public.fruit (
    id integer NOT NULL,
    name text
);


ALTER TABLE public.fruit OWNER TO postgres;

--
-- Name: fruit_id_seq; Type: SEQUENCE; Schema: public; Owner: postgres
--

CREATE SEQUENCE public.fruit_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


ALTER TABLE public.fruit_id_seq OWNER TO postgres;

--
-- Name: fruit_id_seq; Type: SEQUENCE OWNED BY; Schema: public; Owner: postgres
--

ALTER SEQUENCE public.fruit_id_seq OWNED BY public.fruit.id;


--
-- Name: fruit id; Type: DEFAULT; Schema: public; Owner: postgres
--

ALTER TABLE ONLY public.fruit ALTER COLUMN id SET DEFAULT nextval('public.fruit_id_seq'::regclass);


--
-- Name: 16397; Type: BLOB; Schema: -; Owner: postgres
--

SELECT pg_catalog.lo_create('16397');


ALTER LARGE OBJECT 16397 OWNER TO postgres;

--
-- Data for Name: empty; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.empty  FROM stdin;
\.


--
-- Data for Name: fruit; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.fruit (id, name) FROM stdin;
1	apple
\.


--
-- Name: fruit_id_seq; Type: SEQUENCE SET; Schema: public; Owner: postgres
--

SELECT pg_catalog.setval('public.fruit_id_seq', 1, true);


--
-- Data for Name: BLOBS; Type: BLOBS; Schema: -; Owner: -
--

BEGIN;

SELECT pg_catalog.lo_open('16397', 131072);
SELECT pg_catalog.lowrite(0, '\x6c61726765');
SELECT pg_catalog.lo_close(0);

COMMIT;

--
-- Name: fruit fruit_pkey; Type: CONSTRAINT; Schema: public; Owner: postgres
--

ALTER TABLE ONLY public.fruit
    ADD CONSTRAINT fruit_pkey PRIMARY KEY (id);


--
-- PostgreSQL database dump complete
--

\unrestrict oKOeGg7Nm48vUJbGpSnIeRZdtc1vpezuAJw69zq1lPhj10xt78zaAV6xXLWCT7Z

